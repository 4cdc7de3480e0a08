# Notes on every machine, with Rack and Puma. POST adds the field `text` as a note, and GET lists all notes.
#
#   APP_SECRET=whsec_... puma --environment production --workers 0 --port 8080
#
# Give the node the same APP_SECRET, and APP_URL=http://127.0.0.1:8081/raft. If it has tokens, set API_TOKEN here.
# Keep `--workers 0`, because the state is in the memory of one process.

require 'net/http'
require 'puma/server'
require_relative 'hooks'

node = URI(ENV.fetch('RAFT_SIDECAR_URL', 'http://127.0.0.1:4001'))
hooks = Hooks.new

# The hooks get their own port and threads. A thread that proposes waits until the hooks have applied its command.
# In a shared pool of five threads, five users would leave no thread for the hooks.
address = URI(ENV.fetch('RAFT_APP_URL', 'http://127.0.0.1:8081/raft'))
server = Puma::Server.new(hooks)
server.add_tcp_listener(address.host, address.port)
server.run

call_node = lambda do |method, path, body = nil, headers = {}|
  headers['authorization'] = "Bearer #{ENV['API_TOKEN']}" if ENV['API_TOKEN']
  Net::HTTP.start(node.host, node.port, nil) { |http| http.send_request(method, "#{path}?timeout=30s", body, headers) }
end

site = lambda do |env|
  request = Rack::Request.new(env)
  if request.post?
    # With a key from the user, a repeated request adds its note only once.
    headers = { 'content-type' => 'application/json', 'idempotency-key' => env['HTTP_IDEMPOTENCY_KEY'] }.compact
    answer = call_node.call('POST', '/v1/commands', JSON.generate({ text: request.POST['text'].to_s.scrub }), headers)
    next Webhook.respond(200, JSON.parse(answer.body)['result']) if answer.code == '200'
  else
    # After the barrier, this instance has every note that was acknowledged on any machine.
    answer = call_node.call('GET', '/v1/barrier')
    next Webhook.respond(200, hooks.notes) if answer.code == '200'
  end
  Webhook.respond(answer.code.to_i, JSON.parse(answer.body))
rescue SystemCallError, IOError, Timeout::Error
  Webhook.respond(503, { error: 'the node does not answer: repeat the request with the same key' })
end

use Rack::Deflater
run site
