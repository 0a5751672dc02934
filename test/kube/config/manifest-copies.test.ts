import { basename } from 'node:path'
import { expect, test } from 'vitest'
import { manifestCopies } from '../../../src/kube/config/manifest-copies.ts'

test('a copy is known by its pod, whatever the file is called', async () => {
  const pod = (name: string) => `metadata: {name: ${name}}`
  const files = {
    'kube-scheduler.yaml': pod('kube-scheduler'),
    'kube-scheduler.yaml.orig': pod('kube-scheduler'),
    'old.json': '{"metadata": {"name": "etcd"}}',
    '.etcd.yaml.swp': pod('etcd'),
    'kube-vip.yaml': pod('kube-vip'),
    'etcd.txt': ': [',
    empty: '',
  }

  const copies = await manifestCopies('/manifests', Object.keys(files), async (path) => files[basename(path)])

  expect(copies.map(({ path, component }) => `${basename(path)} ${component}`)).toEqual([
    'kube-scheduler.yaml.orig kube-scheduler',
    'old.json etcd-main',
  ])
})
