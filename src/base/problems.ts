export { blocker, error, warning, withoutRepeats } from './errors.ts'
