// Small applications that keep the names of orders. Each works with the libraries of release 0.12 and of this checkout,
// listens on PORT, and writes its orders to the file ORDERS after each change. Hooks with a library print each
// change of leadership.

export interface Source {
  readonly language: 'javascript' | 'python' | 'go'
  readonly text: string
}

export const javascript = (text: string): Source => ({
  language: 'javascript',
  text: `
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
const { ORDERS, PORT, RAFT_SIDECAR_URL } = process.env
function save(state) {
  writeFileSync(ORDERS + process.pid, JSON.stringify(state))
  renameSync(ORDERS + process.pid, ORDERS)
}
const load = () => (existsSync(ORDERS) ? JSON.parse(readFileSync(ORDERS)) : { position: 0, orders: [] })
async function barrier(query) {
  const answer = await fetch(RAFT_SIDECAR_URL + '/v1/barrier?timeout=2s' + query)
  if (!answer.ok) throw new Error((await answer.json()).detail)
}
const serve = (answer) =>
  createServer((request, response) =>
    answer(request, response).catch((error) => response.writeHead(500).end(error.message)),
  ).listen(PORT, '127.0.0.1')
${text}`,
})

/** Hooks with their state in memory. `result` is an expression, and `start` a statement that serves `hooks`. */
export function hooksInJavaScript({ options = '', result = 'null', start = 'await hooks.listen(Number(PORT))' } = {}) {
  return javascript(`
import cluster from 'node:cluster'
import { createHooks } from 'raft-sidecar/hooks'
let orders = []
const hooks = createHooks({
  apply(command) {
    const result = ${result}
    orders.push(command.name)
    save({ orders })
    return result
  },
  snapshot: () => orders,
  restore: async (state) => save({ orders: (orders = await state.json()) }),
  digest: () => String(orders.length),
  leadership: ({ event }) => console.log(event),
  ${options}
})
${start}`)
}

export const machine = (options: string) =>
  javascript(`
import { defineMachine } from 'raft-sidecar/machine'
const commands = { order: (state, name) => void state.orders.push(name) }
const shop = await defineMachine({ state: () => ({ orders: [] }), commands, ${options} }).start({ port: Number(PORT) })
for await (const orders of shop.watch((state) => [...state.orders])) save({ orders })`)

export const hooksInPython = ({
  options = '',
  result = 'None',
  seats = '{}',
  afterListen = '',
  hasDigest = true,
} = {}): Source => ({
  language: 'python',
  text: `
import json, os, threading
from raft_sidecar.hooks import Hooks
orders = []
def save():
    with open(os.environ["ORDERS"] + "-part", "w") as file:
        json.dump({"orders": orders}, file)
    os.replace(file.name, os.environ["ORDERS"])
def apply(command, entry):
    orders.append(command["name"])
    save()
    return ${result}
def restore(state, position):
    orders[:] = json.load(state)["orders"]
    save()
hooks = Hooks(apply, snapshot=lambda: {"orders": orders, "seats": ${seats}}, restore=restore,
    digest=${hasDigest ? 'lambda: str(len(orders))' : 'None'},
    leadership=lambda change: print(change.event, flush=True), ${options})
hooks.listen(int(os.environ["PORT"]))
${afterListen}
threading.Event().wait()`,
})

export const hooksInGo = ({ options = '', result = 'nil' } = {}): Source => ({
  language: 'go',
  text: `package main
import ("bytes"; "context"; "encoding/json"; "fmt"; "io"; "log"; "net/http"; "os"; rs "raft-sidecar.invalid/raftsidecar")
var orders = []string{}
func save() error {
  text, _ := json.Marshal(map[string]any{"orders": orders})
  if err := os.WriteFile(os.Getenv("ORDERS")+"-part", text, 0o600); err != nil { return err }
  return os.Rename(os.Getenv("ORDERS")+"-part", os.Getenv("ORDERS"))
}
func main() {
  hooks, err := rs.NewHooks(rs.HooksOptions{
    Apply: func(_ context.Context, command rs.Command) (any, error) {
      var order struct{ Name string }
      if err := json.Unmarshal(command.JSON, &order); err != nil { return nil, err }
      orders = append(orders, order.Name)
      return ${result}, save()
    },
    Snapshot: func(context.Context) (io.Reader, error) { text, err := json.Marshal(orders); return bytes.NewReader(text), err },
    Restore: func(_ context.Context, state io.Reader, _ int64) error {
      if err := json.NewDecoder(state).Decode(&orders); err != nil { return err }
      return save()
    },
    Digest: func(context.Context) (string, error) { return fmt.Sprint(len(orders)), nil },
    Leadership: func(_ context.Context, change rs.LeadershipChange) error { fmt.Println(change.Event); return nil },
    ${options}
  })
  if err != nil { log.Fatal(err) }
  log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.StripPrefix("/raft", hooks)))
}`,
})

/** Hooks without a library, whose database is the file. They refuse an empty batch, as the manual of 0.12 allows. */
export function plainHooks({ hasPosition = true, sendsLength = true } = {}): Source {
  return javascript(`
serve(async (request, response) => {
  const body = await text(request)
  const { position, orders } = load()
  const hook = request.method + ' ' + request.url
  if (hook === 'GET /raft/position' && ${hasPosition}) return response.end(JSON.stringify({ position }))
  if (hook === 'POST /raft/snapshot') {
    response.setHeader('raft-position', position)
    if (!${sendsLength}) response.flushHeaders()
    return response.end(JSON.stringify(orders))
  }
  if (hook === 'PUT /raft/snapshot') {
    save({ position: Number(request.headers['raft-position']), orders: JSON.parse(body) })
    return response.writeHead(204).end()
  }
  if (hook !== 'POST /raft/apply') return response.writeHead(404).end()
  const { after, commands } = JSON.parse(body)
  if (commands.length === 0) return response.writeHead(400).end()
  if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
  save({ position: commands.at(-1).index, orders: [...orders, ...commands.map(({ command }) => command.name)] })
  response.writeHead(204).end()
})`)
}

/** A listener without a library, which recognises a repeat by its index. Each option is a statement. */
export function plainListener({ first = '', health = '', answer = 'response.writeHead(204).end()' } = {}): Source {
  return javascript(`
serve(async (request, response) => {
  if (request.url === '/healthz') {
    ${health}
    return response.end()
  }
  const { after, commands } = JSON.parse(await text(request))
  ${first}
  const { position, orders } = load()
  const fresh = commands.filter(({ index }) => index > position)
  const names = fresh.map(({ command }) => command.name)
  save({ position: Math.max(position, after, ...fresh.map(({ index }) => index)), orders: [...orders, ...names] })
  ${answer}
})`)
}

/** A listener whose database is the file. */
export const libraryListener = ({ options = '', name = 'command.name' } = {}) =>
  javascript(`
import { createListener } from 'raft-sidecar/listener'
function commit(take) {
  const saved = load()
  const { commands, position, timestamp } = take({ position: saved.position, timestamp: saved.timestamp ?? null })
  save({ position, timestamp, orders: [...saved.orders, ...commands.map(({ command }) => ${name})] })
}
createServer(createListener({ secret: process.env.APP_SECRET, commit, ${options} })).listen(PORT, '127.0.0.1')`)
