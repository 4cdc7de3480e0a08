// Follows docs/clients/go.md in an empty folder: its commands install the package without a network, and its examples
// run. So does the first example for Go in docs/webhooks/python-go.md.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { project, sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { whyNoGo } from '../../../../tools/apps/service-process.ts'
import { examplesOf } from '../../../../tools/cluster/manual-examples.ts'

const run = promisify(execFile)
const codeOf = (page: string, wanted: string) =>
  examplesOf(page).flatMap(({ language, code }) => (language === wanted ? [code] : []))
// The second block is a whole program, which test/real/long/apps/recipes/timers.test.ts runs.
const hooksExample = codeOf('docs/webhooks/python-go.md', 'go').slice(0, 1)
const [example = '', ...fragments] = [...codeOf('docs/clients/go.md', 'go'), ...hooksExample]
const [fromArchive = '', fromGit = ''] = codeOf('docs/clients/go.md', 'sh')

/** The blocks after the first are declarations without imports. Go refuses an import that they do not use. */
const importsOfFragments = [
  ...'context crypto/sha256 encoding/json errors fmt net net/http net/http/httptest'.split(' '),
  ...'os os/signal syscall testing time'.split(' '),
  'raft-sidecar.invalid/raftsidecar',
  'raft-sidecar.invalid/raftsidecar/sidecartest',
]

/** Calls each function of the pages, and supplies those that they leave to the reader. */
const testsOfFragments = `
var deliveries int

func deliver(context.Context, Mail) error {
	if deliveries++; deliveries == 1 {
		return errors.New("busy")
	}
	return nil
}

func createAccount(context.Context, string) (string, error) { return "account-7", nil }

func ship(context.Context) (string, error) { return "", errors.New("the carrier is closed") }

func refund(_ context.Context, cents int) (string, error) { return fmt.Sprint("refunded ", cents), nil }

func remind(context.Context) (string, error) { return "reminded", nil }

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(t *testing.T, got, wanted any) {
	t.Helper()
	if got != wanted {
		t.Fatalf("got %v, wanted %v", got, wanted)
	}
}

func TestShutdown(t *testing.T) {
	ctx, mails := context.Background(), raftsidecar.NewQueue[Mail, string](sidecartest.Start(t).Client, "mails")
	stopped := make(chan error)
	go func() { stopped <- runWorker(mails) }()
	must(mails.Result(ctx, must(mails.Add(ctx, Mail{}, raftsidecar.JobOptions{})).ID))
	expect(t, syscall.Kill(os.Getpid(), syscall.SIGTERM), nil)
	expect(t, <-stopped, nil)
}

func TestRetriesAndLocks(t *testing.T) {
	ctx, node := context.Background(), sidecartest.Start(t)
	mails := raftsidecar.NewQueue[Mail, string](node.Client, "mails")
	mails.Start(ctx, raftsidecar.WorkOptions{}, sendOrRetry)
	added := must(mails.AddMany(ctx, []Mail{{}, {To: "ada"}}, raftsidecar.JobOptions{}))
	node.Drain()
	refused, retried := must(mails.Get(ctx, added[0].ID)), must(mails.Get(ctx, added[1].ID))
	expect(t, fmt.Sprintln(refused.State, refused.Attempts, retried.State, retried.Attempts), "failed 1 done 2\\n")

	expect(t, writeReport(ctx, node.Client), nil)
	expect(t, must(raftsidecar.NewKeys[string](node.Client).Get(ctx, "report")).Value, "written")
}

func TestOrders(t *testing.T) {
	ctx, node := context.Background(), sidecartest.Start(t)
	orders := raftsidecar.NewQueue[string, string](node.Client, "orders")
	added := must(orders.AddMany(ctx, []string{"book", "pen"}, raftsidecar.JobOptions{}))
	expect(t, onPayment(ctx, orders, added[0].ID, 990), nil)
	orders.Start(ctx, raftsidecar.WorkOptions{Version: 1}, fulfil)
	node.Drain()
	expect(t, must(orders.Result(ctx, added[0].ID)), "refunded 990")
	expect(t, must(orders.Result(ctx, added[1].ID)), "unpaid")

	carts := raftsidecar.NewQueue[string, string](node.Client, "carts")
	must(carts.Configure(ctx, raftsidecar.QueueSettings{OnUnread: &raftsidecar.UnreadTarget{Queue: "unread"}}))
	added = must(carts.AddMany(ctx, []string{"book", "pen"}, raftsidecar.JobOptions{}))
	must(carts.Send(ctx, added[0].ID, "cancel", nil))
	expect(t, onPayment(ctx, carts, added[0].ID, 990), nil)
	carts.Start(ctx, raftsidecar.WorkOptions{Version: 1}, collect)
	node.Drain("carts")
	expect(t, must(carts.Result(ctx, added[0].ID)), "cancel")
	expect(t, must(carts.Result(ctx, added[1].ID)), "unpaid")
	unread := raftsidecar.NewQueue[raftsidecar.UnreadMessage[int], any](node.Client, "unread")
	payment := must(unread.List(ctx, raftsidecar.JobListing{}).All())[0].Data
	expect(t, fmt.Sprint(payment.ID, payment.Message, payment.Value), added[0].ID+"paid990")
}

func TestSeats(t *testing.T) {
	server := httptest.NewServer(must(newSeats()))
	t.Cleanup(server.Close)
	ctx, node := context.Background(), sidecartest.StartWithHooks(t, server.Listener.Addr().(*net.TCPAddr).Port, "/raft")
	expect(t, must(book(ctx, node.Client, Booking{"ada", 4})), "booked")
	expect(t, must(book(ctx, node.Client, Booking{"bob", 5})), "too many")
}
`

describe('the manual for Go', { skip: whyNoGo() }, () => {
  let cluster: ClusterProcesses
  before(async () => {
    cluster = await ClusterProcesses.start({ size: 1 })
    const onlyFiles = '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
    await writeFile(join(cluster.directory, 'gitconfig'), onlyFiles)
  })
  after(() => cluster.close())

  const withoutNetwork = () => ({
    ...process.env,
    GOPROXY: 'off',
    GOMODCACHE: join(cluster.directory, 'modules'),
    GOFLAGS: '-modcacherw -buildvcs=false',
    GIT_CONFIG_GLOBAL: join(cluster.directory, 'gitconfig'),
  })

  async function follow(name: string, commands: string): Promise<void> {
    const cwd = join(cluster.directory, name)
    await mkdir(cwd)
    await writeFile(join(cwd, 'main.go'), example)
    const env = { ...withoutNetwork(), RAFT_SIDECAR_URL: (await cluster.leader()).apiUrl }
    const script = `go mod init example\n${commands}go list raft-sidecar.invalid/raftsidecar/sidecartest >&2\ngo run .`
    const { stdout } = await run('bash', ['-ec', script], { cwd, env })
    assert.equal(stdout, /\/\/ prints: (.*\n)/.exec(example)?.[1])
  }

  it('installs the package from the archive of npm, and its example prints what it says', async () => {
    // The scripts of the package would rebuild dist/ while other tests run the programs in it.
    const pack = ['pack', '--ignore-scripts', '--json', '--pack-destination', cluster.directory]
    const [{ filename }] = JSON.parse((await run('npm', pack, { cwd: project })).stdout)
    await follow('from-archive', fromArchive.replace('ARCHIVE', join(cluster.directory, filename)))
  })

  it('installs the package from a git URL', async () => {
    const cwd = join(cluster.directory, 'repository')
    await cp(join(project, 'src/go'), join(cwd, 'src/go'), { recursive: true })
    const commit = 'git -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit -qm test'
    await run('bash', ['-ec', `git init -qb main; git add .; ${commit}`], { cwd })
    await follow('from-git', fromGit.replace('REPOSITORY', `file://${cwd}`))
  })

  it('installs with `go get`, after one command has named the module', async () => {
    const cwd = join(cluster.directory, 'named')
    for (const path of ['src/go', 'docs/clients/go.md', 'scripts/name-go-module.sh'])
      await cp(join(project, path), join(cwd, path), { recursive: true })
    // With the ending .git, Go does not ask the host where the repository is.
    const script = `git init -qb main; git add .; scripts/name-go-module.sh example.invalid/raft.git
      git -c user.name=test -c user.email=test@example.invalid commit -qam test; git tag src/go/v0.1.0
      git config --global url.file://$PWD.insteadOf https://example.invalid/raft
      mkdir ../user; cd ../user; go mod init example
      $(grep -o 'go get [^\`]*' ../named/docs/clients/go.md)@v0.1.0
      go list -deps example.invalid/raft.git/src/go/sidecartest`
    const env = { ...withoutNetwork(), GOPRIVATE: 'example.invalid/raft.git' }
    assert.match((await run('bash', ['-ec', script], { cwd, env })).stdout, /^example\.invalid\/raft\.git\/src\/go$/m)
  })

  it('has functions that do what the pages say, and a test that passes', async () => {
    const cwd = join(cluster.directory, 'fragments')
    await mkdir(cwd)
    const imports = importsOfFragments.map((name) => `import "${name}"`)
    await writeFile(join(cwd, 'main.go'), example)
    await writeFile(join(cwd, 'main_test.go'), ['package main', ...imports, ...fragments, testsOfFragments].join('\n'))
    const program = join(cwd, 'raft-sidecar')
    const launcher = `#!/bin/sh\nexec '${process.execPath}' '${process.env.CACHED_SIDECAR ?? sidecarProgram}' "$@"\n`
    await writeFile(program, launcher, { mode: 0o755 })
    const env = { ...process.env, GOPROXY: 'off', GOFLAGS: '-buildvcs=false', RAFT_SIDECAR_BIN: program }
    const replace = `go mod edit -replace 'raft-sidecar.invalid/raftsidecar=${join(project, 'src/go')}'`
    const script = `go mod init example; ${replace}; go mod tidy; go test -v -timeout 5m . >&2`
    assert.match((await run('bash', ['-ec', script], { cwd, env })).stderr, /--- PASS: TestOnboarding/)
  })
})
