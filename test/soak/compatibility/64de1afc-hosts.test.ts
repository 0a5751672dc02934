import { testHostsOf } from './hosts-that-heal.ts'

testHostsOf('64de1afc')
