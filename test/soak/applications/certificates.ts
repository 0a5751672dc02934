import { expect } from 'vitest'

/** Runs kubectl with these space-separated arguments. */
type Kubectl = (words: string) => Promise<string>

/** What changes when cert-manager issues a certificate of the shop. Waits until they are all ready. */
export async function issued(kubectl: Kubectl) {
  await kubectl('wait -n shop certificates,issuers --all --for=condition=Ready --timeout=90s')
  const read = (what: string, field: string) =>
    kubectl(`get -n shop ${what} -o jsonpath={.items[*].${field}}`)
  return {
    secrets: await read('secret/ca secret/tls', 'data'),
    revisions: await read('certificates', 'status.revision'),
  }
}

/** Events are deleted with their namespace, and are not restored. */
export const issuingEvents = (kubectl: Kubectl): Promise<string> =>
  kubectl('get -n shop events --field-selector=reason=Issuing')

export async function expectNoneReissued(kubectl: Kubectl, before: object): Promise<void> {
  expect(await issued(kubectl)).toEqual(before)
  expect(await issuingEvents(kubectl)).toBe('')
  expect(await kubectl('get -n shop certificaterequests')).toBe('')
}
