// Small pictures. Each stands beside words that say the same, so screen readers skip them.

const circle = 'M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18'
const paths = {
  good: `${circle}M8 12.5l3 3 5-6`,
  warning: 'M12 4 2.5 20h19zM12 10v4.5M12 17.3v.2',
  critical: `${circle}M9 9l6 6M15 9l-6 6`,
  waiting: `${circle}M12 7v5l3 2`,
  search: 'M10.5 4a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M20 20l-4.8-4.8',
}

export function Icon({ name }: { readonly name: keyof typeof paths }) {
  return (
    <svg class={`icon ${name}`} viewBox="0 0 24 24" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  )
}

export function Logo() {
  return (
    <svg class="logo" viewBox="0 0 24 24" aria-hidden="true">
      <circle cx="12" cy="6" r="4.5" />
      <circle cx="5.5" cy="17.5" r="4.5" opacity="0.7" />
      <circle cx="18.5" cy="17.5" r="4.5" opacity="0.45" />
    </svg>
  )
}
