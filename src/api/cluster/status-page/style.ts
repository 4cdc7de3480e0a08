// How the status page looks: light and dark, and on a phone.

export const style = `
:root { --ink: #1a1c1f; --faint: #5d6470; --page: #f6f7f9; --card: #fff; --line: #dfe3e8; --good: #116a3a; --warning: #8a5a00; --critical: #a8201a; --bar: #3a6ea5; --code: #eef1f5; }
@media (prefers-color-scheme: dark) {
  :root { --ink: #e6e8eb; --faint: #9aa3af; --page: #14161a; --card: #1d2026; --line: #31363f; --good: #57c98a; --warning: #f0b849; --critical: #ff8a80; --bar: #7fb0e6; --code: #2a2f38; }
}
* { box-sizing: border-box }
body { margin: 0; background: var(--page); color: var(--ink); font: 16px/1.45 system-ui, sans-serif }
main { max-width: 64rem; margin: 0 auto; padding: 1rem }
h1 { font-size: 1rem; font-weight: 400; color: var(--faint); margin: 0; overflow-wrap: anywhere }
h2 { font-size: 1rem; margin: 1.6rem 0 .5rem }
p { margin: .15rem 0 0 }
code { background: var(--code); border-radius: .2rem; padding: 0 .3rem; font: .9em ui-monospace, monospace; display: inline-block; max-width: 100% }
#verdict { background: var(--card); border: 1px solid var(--line); border-left: .4rem solid var(--faint); border-radius: .3rem; margin: .6rem 0; padding: .7rem 1rem; overflow-wrap: anywhere }
#headline { font-size: 1.4rem; font-weight: 600 }
#verdict.good { border-left-color: var(--good) } #verdict.warning { border-left-color: var(--warning) } #verdict.critical { border-left-color: var(--critical) }
.good #headline::first-letter, tr.good th { color: var(--good) }
.warning #headline::first-letter, .warning strong, tr.warning th, td.warning { color: var(--warning) }
.critical #headline::first-letter, .critical strong, tr.critical th, td.critical { color: var(--critical) }
td.warning, td.critical { font-weight: 600 }
ul, ol { list-style: none; margin: 0; padding: 0 }
.problems li { border-top: 1px solid var(--line); padding: .5rem 0; overflow-wrap: anywhere }
.problems li:first-child { border-top: 0 }
table { width: 100%; border-collapse: collapse; background: var(--card); border: 1px solid var(--line) }
th, td { text-align: left; vertical-align: top; padding: .45rem .7rem; border-top: 1px solid var(--line); overflow-wrap: break-word }
thead th { color: var(--faint); font-size: .85rem; font-weight: 400; border-top: 0 }
#zones + #members, #more { margin-top: .6rem }
#zones tbody th { overflow-wrap: anywhere }
#queues tbody th { overflow-wrap: anywhere; min-width: 9rem }
#queues td + td { white-space: nowrap }
small { display: block; color: var(--faint); font-weight: 400; font-size: .8rem }
dl, .curves { display: grid; gap: .6rem; margin: 0 }
dl { grid-template-columns: repeat(auto-fill, minmax(8.5rem, 1fr)) }
.curves { grid-template-columns: repeat(auto-fit, minmax(15rem, 1fr)) }
dl div, figure { background: var(--card); border: 1px solid var(--line); border-radius: .3rem; padding: .5rem .7rem; min-width: 0; overflow-wrap: anywhere }
dt { color: var(--faint); font-size: .85rem }
dd, td, time, figcaption { margin: 0; font-variant-numeric: tabular-nums }
figure { margin: 0 }
figcaption { font-size: .9rem }
svg { display: block; width: 100%; height: 4rem; border-bottom: 1px solid var(--line) }
path { fill: none; stroke: var(--bar); stroke-width: 2; stroke-linecap: round; vector-effect: non-scaling-stroke }
time { color: var(--faint) }
.events li { padding: .1rem 0; overflow-wrap: anywhere }
form, footer { margin-top: 1rem }
footer { color: var(--faint); font-size: .9rem }
a { color: var(--bar) }
input, button { font: inherit; padding: .3rem .5rem; max-width: 100% }
@media (max-width: 45rem) {
  thead { display: none }
  tr { display: block; border-top: 1px solid var(--line); padding: .4rem 0 }
  tr:first-child { border-top: 0 }
  th, td { display: block; border: 0; padding: .1rem .7rem }
  td { display: grid; grid-template-columns: 6.5rem 1fr }
  #queues tr, #zones tr { display: grid; grid-template-columns: 1fr 1fr }
  #queues th, #queues th + td, #zones th { grid-column: 1 / -1 }
  #queues td { grid-template-columns: 5rem 1fr }
  td::before { content: attr(data-name); color: var(--faint); font-weight: 400 }
}
`
