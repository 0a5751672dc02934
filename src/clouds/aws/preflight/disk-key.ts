import { textAt } from '../../../base/aws/xml.ts'
import type { Problem } from '../../../base/errors.ts'
import { blocker, warning } from '../../../base/problems.ts'
import { isObject } from '../../../base/shape.ts'
import { type AwsApi, filters, tagsOf } from '../api.ts'
import { isOwnedBy, type Owner, tags } from '../tags.ts'

const keyOfAws = 'alias/aws/ebs'

/**
 * Every disk is encrypted with the account's default key for EBS. AWS's own key admits everyone in the account; a
 * customer's key admits only those whom its policy names.
 * @see https://docs.aws.amazon.com/autoscaling/ec2/userguide/key-policy-requirements-EBS-encryption.html
 */
export async function diskKeyProblems(api: AwsApi, owner: Owner): Promise<Problem[]> {
  const KeyId = textAt(await api.call('ec2', 'GetEbsDefaultKmsKeyId'), 'kmsKeyId')
  if (KeyId.endsWith(keyOfAws)) return []
  // The key's policy may not admit the operator, who needs no access to it.
  const { KeyMetadata } = await api.json('kms', 'DescribeKey', { KeyId }).catch(() => ({ KeyMetadata: {} }))
  const { Arn = KeyId, KeyManager, KeyState = 'Enabled' } = isObject(KeyMetadata) ? KeyMetadata : {}
  if (KeyState !== 'Enabled') {
    const message = `no disk can be created, because your default key for EBS, ${Arn}, is in the state ${KeyState}`
    const remedy = `Enable it, or return to AWS's key with \`aws ec2 reset-ebs-default-kms-key-id --region ${api.region}\`.`
    return [blocker('account', message, remedy)]
  }
  if (KeyManager === 'AWS' || (await keysOfVolumes(api, owner)).includes(String(Arn))) return []
  return [
    warning(
      'account',
      `machines start only if your default key for EBS, ${Arn}, admits the role AWSServiceRoleForAutoScaling and the roles of masters`,
      'See "Your own key for disks" in docs/aws.md.',
    ),
  ]
}

/** A volume of etcd proves that a master has started and could use the key. */
async function keysOfVolumes(api: AwsApi, owner: Owner): Promise<string[]> {
  const wanted = filters({ [`tag:${tags.cluster}`]: owner.cluster, 'tag-key': tags.etcd, status: 'in-use' })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter((one) => isOwnedBy(owner, tagsOf(one))).map((one) => textAt(one, 'kmsKeyId'))
}
