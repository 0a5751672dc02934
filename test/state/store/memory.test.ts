import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { storeConformance } from '../../conformance/store.ts'

storeConformance('memory', async () => openMemoryStore())
