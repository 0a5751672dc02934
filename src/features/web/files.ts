import { join } from 'node:path'
import { build } from 'esbuild'

export interface PageFile {
  type: string
  content: string
}

const icon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="7" fill="#14532d"/><path d="M10 8v16M22 8v16M10 16h12" stroke="#fff" stroke-width="4" stroke-linecap="round"/></svg>`

const html = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Holdfast</title>
<link rel="icon" href="/icon.svg">
<link rel="stylesheet" href="/main.css">
<script type="module" src="/main.js"></script>
<noscript>This page needs JavaScript.</noscript>
<div id="page"></div>
`

/** The page's files by path. They contain nothing about any cluster. The npm package has the same sources. */
export async function pageFiles(): Promise<Map<string, PageFile>> {
  const { outputFiles } = await build({
    entryPoints: [join(import.meta.dirname, 'page', 'main.tsx')],
    outdir: '/',
    bundle: true,
    write: false,
    minify: true,
    format: 'esm',
    target: 'es2022',
    jsx: 'automatic',
    jsxImportSource: 'preact',
    logLevel: 'silent',
  })
  const built = (ending: string): string => outputFiles.find(({ path }) => path.endsWith(ending))?.text ?? ''
  return new Map([
    ['/', { type: 'text/html', content: html }],
    ['/icon.svg', { type: 'image/svg+xml', content: icon }],
    ['/main.js', { type: 'text/javascript', content: built('.js') }],
    ['/main.css', { type: 'text/css', content: built('.css') }],
  ])
}
