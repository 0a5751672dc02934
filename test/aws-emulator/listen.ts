import type { Server } from 'node:net'

/** Starts a server, and returns its port. */
export const listen = (
  server: Pick<Server, 'listen' | 'address' | 'once'>,
  host: string,
  port = 0,
): Promise<number> =>
  new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen(port, host, () => {
      const address = server.address()
      resolve(typeof address === 'object' && address ? address.port : 0)
    })
  })
