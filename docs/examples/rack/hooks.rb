# The hooks that the node calls, as a Rack application. The state is in memory, and the node refills it after a restart.
# To adapt the hooks, change `apply` and the state in `@notes`. Then check them without a running node:
#
#   raft-sidecar check-hooks http://127.0.0.1:8081/raft --secret whsec_... --command '{"text":"note {n}"}'

require 'json'
require 'openssl'
require 'rack'

module Webhook
  # A node has two secrets during a rotation.
  KEYS = ENV.fetch('APP_SECRET', '').scan(%r{(?<=whsec_)[A-Za-z0-9+/]{32,}=*}).map { |secret| secret.unpack1('m') }
  abort 'Set APP_SECRET to the secret of the node.' if KEYS.empty?
  # An escaped backslash, a whole emoji, or half of one.
  ESCAPES = /\\(?:\\|ud[89ab]\h\h\\ud[c-f]\h\h|(ud[89a-f]\h\h))/i

  def self.signed?(env, content)
    id, time, signatures = %w[ID TIMESTAMP SIGNATURE].map { |name| env["HTTP_WEBHOOK_#{name}"].to_s }
    wanted = KEYS.map { |key| "v1,#{[OpenSSL::HMAC.digest('SHA256', key, "#{id}.#{time}.".b + content)].pack('m0')}" }
    wanted.product(signatures.split).any? { |pair| Rack::Utils.secure_compare(*pair) } &&
      (Time.now.to_i - time.to_i).abs <= 300
  end

  # Several hooks sign the same content, so only the id tells them apart. A batch is identified by its body.
  def self.meant_for?(env, name) = name == 'apply' || env['HTTP_WEBHOOK_ID'].sub(/(-\d+)+\z/, '').end_with?("-#{name}")

  # Ruby refuses half an emoji and deep nesting, although both are valid JSON. Half an emoji becomes U+FFFD here.
  def self.decode(json)
    JSON.parse(json.gsub(ESCAPES) { |escape| $1 ? '\ufffd' : escape }, max_nesting: false)
  end

  def self.encode(value) = JSON.generate(value, max_nesting: false)

  def self.respond(status, value, headers = {})
    body = encode(value)
    # The length proves to the node that a snapshot is whole.
    [status, { 'content-type' => 'application/json', 'content-length' => body.bytesize.to_s, **headers }, [body]]
  end
end

class Hooks
  VERSION = 1

  def initialize
    @lock = Mutex.new
    @notes = []
    @position = 0 # the index of the last applied command
    @pid = Process.pid
  end

  def notes
    raise 'A forked worker has a stale copy of the state. Start Puma with --workers 0.' if Process.pid != @pid

    @lock.synchronize { @notes.dup }
  end

  def call(env)
    hook = "#{env['REQUEST_METHOD']} #{env['PATH_INFO']}"
    body = env['rack.input']&.read || ''
    name = hook == 'PUT /raft/snapshot' ? 'restore' : File.basename(hook)
    content = name == 'restore' ? env['HTTP_RAFT_POSITION'].to_s : body
    return refuse(401, 'the signature does not match APP_SECRET') unless Webhook.signed?(env, content)
    return refuse(401, 'the signature is for another hook') unless Webhook.meant_for?(env, name)

    # After a timeout, the node repeats a batch that another thread may still be applying. So every hook takes the lock.
    @lock.synchronize do
      case hook
      when 'POST /raft/apply' then apply_batch(Webhook.decode(body))
      when 'GET /raft/position'
        Webhook.respond(200, { position: @position, machine: { version: VERSION, deterministic: true, digest: true } })
      when 'GET /raft/digest' then Webhook.respond(200, { position: @position, digest: digest })
      when 'POST /raft/snapshot' then Webhook.respond(200, @notes, 'raft-position' => @position.to_s)
      when 'PUT /raft/snapshot' then restore(env, body)
      else refuse(404, 'no such hook')
      end
    end
  rescue JSON::ParserError
    refuse(400, 'this is not JSON')
  end

  private

  # An exception would stop all delivery, so an invalid command gets a result.
  def apply(command)
    text = command['text'] if command.is_a?(Hash)
    return { error: 'invalid' } unless text.is_a?(String)

    @notes << text
    { id: @notes.size }
  end

  def digest = OpenSSL::Digest.hexdigest('SHA256', Webhook.encode(@notes))

  def apply_batch(batch)
    after, commands = batch.values_at('after', 'commands') if batch.is_a?(Hash)
    whole = after.is_a?(Integer) && commands.is_a?(Array) && commands.all? { |entry| entry['index'].is_a?(Integer) }
    return refuse(400, 'this is not a batch') unless whole
    return too_new if commands.any? { |entry| entry.fetch('version', 1) > VERSION }
    return Webhook.respond(409, { position: @position }) if after != @position

    # The position follows each command, so that a retry after an exception applies no command twice.
    results = commands.map { |entry| apply(entry['command']).tap { @position = entry['index'] } }
    Webhook.respond(200, { results: results })
  end

  def restore(env, body)
    return too_new if env['HTTP_RAFT_VERSION'].to_i > VERSION

    length = env['HTTP_RAFT_LENGTH'].to_i
    return refuse(400, "the snapshot has #{body.bytesize} bytes instead of #{length}") if body.bytesize != length

    @notes, @position = JSON.parse(body, max_nesting: false), Integer(env['HTTP_RAFT_POSITION'])
    [204, {}, []]
  end

  # A rollback can leave this code with commands or a snapshot of later rules.
  def too_new = refuse(503, "deploy a release that knows versions after #{VERSION}")

  def refuse(status, error) = Webhook.respond(status, { error: error })
end
