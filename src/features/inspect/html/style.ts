import { html } from '../../../base/markup.ts'

export const style = html`<style>
body { max-width: 1180px } h3 { font-size: 15px; margin: 0 } h2 + p { margin-top: -4px } small { display: block; color: var(--dim); font-size: 13px }
a { color: inherit; text-decoration-color: var(--dim); text-underline-offset: 3px } summary { cursor: pointer } strong, .mark { color: var(--tone) }
.yes { --tone: var(--passed) } .no, .failure { --tone: var(--failed) } .degraded, .warning { --tone: var(--missed) } .unknown, .provider, .none, .note { --tone: var(--dim) }
.verdicts div, .first li, .node, article { border-left: 4px solid var(--tone); border-radius: 4px; background: color-mix(in srgb, var(--tone) 7%, transparent); padding: 8px 14px }
.first, .verdicts, .zones { display: grid; gap: 12px; grid-template-columns: repeat(auto-fit, minmax(220px, 1fr)); margin: 0; padding: 0 }
.first { list-style: none } .first li { padding: 12px 14px } .first h3::before { content: counter(list-item) ". "; color: var(--tone) } .first p, article p { margin: 4px 0; color: var(--text) }
.verdicts strong { display: block; font-size: 22px }
.picture { display: grid; gap: 16px; grid-template-columns: minmax(0, 1fr) 340px; align-items: start }
.zone { border: 1px solid var(--line); border-top: 4px solid var(--tone); border-radius: 6px; padding: 4px 8px 8px }
label { display: block; position: relative; padding: 6px; border-radius: 4px; cursor: pointer } .reason { color: var(--tone); margin-top: 2px }
label input { position: absolute; inset: 0; width: 100%; height: 100%; margin: 0; appearance: none; border-radius: 4px; cursor: pointer }
input:hover { outline: 1px solid var(--blue) } input:checked { outline: 2px solid var(--blue) } input:focus-visible { outline: 4px solid var(--blue) }
.nodes { display: grid; gap: 8px; grid-template-columns: repeat(auto-fit, minmax(200px, 1fr)); margin-top: 6px } .node { padding: 6px 10px } .node input { left: -4px; width: calc(100% + 4px) } .more > summary { margin-top: 8px; color: var(--blue) }
#effects { font-size: 14px; position: sticky; top: 12px; max-height: 88vh; overflow: auto; border: 1px solid var(--line); border-radius: 6px; padding: 12px 16px; background: light-dark(#fff, #12171f) }
#effects > div, .picture:has(:checked) #effects > p { display: none } #effects p { margin: 0 } #effects h4 { margin: 12px 0 2px }
#effects ul { list-style: none; margin: 0; padding: 0 } #effects li { border-left: 3px solid var(--tone); margin: 8px 0; padding-left: 10px }
article { margin: 8px 0; break-inside: avoid } article:has(:target), article:target { outline: 2px solid var(--blue) } :target { scroll-margin-top: 80px } article ul { margin: 4px 0; padding-left: 20px }
code, pre { font-size: 13px } pre { white-space: pre-wrap; margin: 6px 0; padding: 8px 10px; border-radius: 4px; background: light-dark(#fff, #12171f); user-select: all }
@media (max-width: 760px) { .picture { display: block } #effects { top: auto; bottom: 0; max-height: 35vh; margin-top: 12px } input { scroll-margin-bottom: 42vh } }
@media print { .picture { display: block } #effects { display: none } article ::details-content { content-visibility: visible } }
</style>`
