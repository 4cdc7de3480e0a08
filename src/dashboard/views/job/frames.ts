// Tells the user's own frames of a stack from those of libraries and of the runtime. It knows the stacks of
// JavaScript, Python and Go. Any other text stays as it is.

const javaScriptFrame = /^ +at .*\n?/
const pythonFrame = /^ +File ".*\n?(?: {4}.*\n?)*/
const goFrame = /^\S.*\n\t.*\.go:\d.*\n?/
const frames = new RegExp([javaScriptFrame, pythonFrame, goFrame].map(({ source }) => source).join('|'), 'gm')

const libraryPlaces = [
  /[/\\]node_modules[/\\]|[ (]node:|\((?:<anonymous>|native|index \d+)\)/,
  /[/\\](?:site-packages|dist-packages|raft_sidecar|lib[/\\]python3[.\d]*)[/\\]|"<frozen /,
  /\/pkg\/mod\/|\t(?:\S*\/go[-.\d]*\/src\/)?(?:runtime|reflect|sync)\//,
]

export interface OwnFrames {
  readonly text: string
  /** The number of frames that `text` leaves out. */
  readonly hidden: number
}

/** A stack without any frame of the user stays whole. */
export function ownFrames(stack: string): OwnFrames {
  const isOfLibrary = (frame: string) => libraryPlaces.some((place) => place.test(frame))
  const all = stack.match(frames) ?? []
  const hidden = all.filter(isOfLibrary).length
  if (hidden === all.length) return { text: stack, hidden: 0 }
  return { text: stack.replace(frames, (frame) => (isOfLibrary(frame) ? '' : frame)).trimEnd(), hidden }
}
