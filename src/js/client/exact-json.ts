// JSON in which numbers keep their digits. JSON.parse rounds integers beyond 2^53, so several ids could become the
// same. The listener imports this file, so it uses only Web APIs.

/** How to read and write JSON. `JSON` itself is one way, and packages such as `lossless-json` offer others. */
export interface Json {
  parse(text: string): unknown
  /** Undefined when the value has no JSON form. */
  stringify(value: unknown): string | undefined
}

const number = /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/
let marking: { readonly mark: string; readonly marked: RegExp } | undefined

/**
 * `mark` begins a number that JSON.parse and JSON.stringify handle as a string. No other string begins like this. It is
 * drawn at its first use, because a Cloudflare Worker may draw no random value while it loads.
 */
function marks(): NonNullable<typeof marking> {
  if (marking === undefined) {
    const mark = `${crypto.getRandomValues(new Uint32Array(4)).join('x')}:`
    marking = { mark, marked: new RegExp(`"${mark}([^"]+)"`, 'g') }
  }
  return marking
}

/**
 * `fromDigits` gets the digits of each number, and returns the value for it, or undefined for an ordinary number.
 * `toDigits` returns the digits of such a value, and undefined for all others.
 */
export function createJson(
  fromDigits: (digits: string) => unknown,
  toDigits: (value: unknown) => string | undefined,
): Json {
  return {
    parse(text) {
      const { mark } = marks()
      let isString = false
      let isMarked = false
      const changed = text.replace(/"|\\["\\]|-?\d[-+.\deE]*/g, (token) => {
        if (token === '"') isString = !isString
        if (isString || !number.test(token) || fromDigits(token) === undefined) return token
        isMarked = true
        return `"${mark}${token}"`
      })
      if (!isMarked) return JSON.parse(text)
      return JSON.parse(changed, (_, value) =>
        typeof value === 'string' && value.startsWith(mark) ? fromDigits(value.slice(mark.length)) : value,
      )
    },
    stringify(value) {
      const { mark, marked } = marks()
      const text: string | undefined = JSON.stringify(value, (_, part) => {
        const digits = toDigits(part)
        return digits === undefined ? part : mark + digits
      })
      return text?.replace(marked, '$1')
    },
  }
}

const withBigints = createJson(
  (digits) => (/^-?\d+$/.test(digits) && !Number.isSafeInteger(Number(digits)) ? BigInt(digits) : undefined),
  (value) => (typeof value === 'bigint' ? String(value) : undefined),
)

/**
 * Sixteen digits where a value can begin, so not those of a fraction such as 0.30000000000000004. Without a quantifier,
 * the engine can skip most of the text.
 */
const sixteenDigits = new RegExp(`(?:^|[-:,[\\s])${'\\d'.repeat(16)}`)

/** An integer that a number cannot hold is a bigint. */
export const exactJson: Json = {
  // Both first try the way that is fast and almost always sufficient.
  parse: (text) => (sixteenDigits.test(text) ? withBigints.parse(text) : JSON.parse(text)),
  stringify(value) {
    try {
      return JSON.stringify(value)
    } catch {
      return withBigints.stringify(value)
    }
  },
}

/** Whether a number would change the digits of this integer. It would for 2^53 + 1, but not for 1800000000000000000. */
export function needsBigint(integer: string | bigint): boolean {
  return /^-?\d{16,}$/.test(String(integer)) && String(Number(integer)) !== String(integer)
}

const whereRounded = createJson(
  (digits) => (needsBigint(digits) ? BigInt(digits) : undefined),
  () => undefined,
)

/** An integer is a bigint only if a number would change its digits. So a number that JavaScript wrote stays one. */
export const unroundedJson: Json = {
  // Times in microseconds have sixteen digits too, and stay on the fast way.
  parse: (text) =>
    sixteenDigits.test(text) && text.match(/\d{16,}/g)?.some(needsBigint) ? whereRounded.parse(text) : JSON.parse(text),
  stringify: exactJson.stringify,
}

/** Adds the remedy to an error of the application, if a bigint in a command may have caused it. */
export function withBigintAdvice(message: string): string {
  const advice = 'By default, a large integer in a command is a bigint: handle that, or give `json: JSON`'
  return /\b(mix|convert a|serialize a) BigInt/i.test(message) ? `${message}. ${advice}` : message
}
