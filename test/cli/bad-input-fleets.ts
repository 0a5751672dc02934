import type { BadInput } from './bad-input-cases.ts'

export const badFleets: BadInput[] = Object.entries({
  'a fleet with an unknown member': 'fleet create shop --hub try --members north --yes',
  'a hub that is its own only member': 'fleet create shop --hub try --members try --yes',
  'a fleet without a hub': 'fleet create shop --members try --yes',
  'a fleet with a wrong name': 'fleet create Shop --hub hub --members try --yes',
  'a wait that is too short for a member': 'fleet update shop --down-after 1s',
  'an unknown fleet': 'fleet drain shop try',
  'upgrading an unknown fleet': 'fleet upgrade shop --yes',
  'upgrading a fleet to no version': 'fleet upgrade shop --kubernetes-version next --yes',
  'stopping a drill on a cluster and a fleet': 'drill stop try --fleet shop',
  'deleting an unknown fleet': 'fleet delete shop --yes',
  'applications without a fleet': 'fleet apps',
  'an application without objects': 'fleet apply shop --app web',
  'an application on no member': 'fleet apply shop --app web -f app.yaml --clusters 0',
  'a fleet whose members’ names are too long': 'fleet up a-name-of-twenty-two-x',
}).map(([name, words]) => ({ name, words, before: 'try', code: 2 }))
