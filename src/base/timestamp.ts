/** RFC 3339 in whole seconds, as Kubernetes writes its times: `2026-01-02T03:04:05Z`. */
export const timestamp = (ms: number = Date.now()): string =>
  new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
