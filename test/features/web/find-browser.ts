import { spawnSync } from 'node:child_process'
import { delimiter, join } from 'node:path'

const names = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']

/** The path of a Chromium or Chrome that runs. Ubuntu's `chromium-browser` may only ask for a snap. */
export const findBrowser = (path = process.env['PATH'] ?? ''): string | undefined =>
  names
    .flatMap((name) => path.split(delimiter).map((folder) => join(folder, name)))
    .find((file) => spawnSync(file, ['--version'], { stdio: 'ignore', timeout: 60_000 }).status === 0)
