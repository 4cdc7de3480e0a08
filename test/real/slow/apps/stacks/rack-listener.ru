# A listener in Rack. The hooks for Rack are the example in the manual.

require_relative '../../../../../docs/examples/rack/hooks'

lock = Mutex.new
notes = []
saved = { position: 0 }

listener = lambda do |env|
  body = env['rack.input'].read
  next Webhook.respond(401, {}) unless Webhook.signed?(env, body)

  after, commands = Webhook.decode(body).values_at('after', 'commands')
  lock.synchronize do
    next Webhook.respond(409, saved) if after != saved[:position]

    notes.concat(commands.map { |entry| entry['command'] }.grep(Hash).map { |command| command['text'] }.grep(String))
    saved = { position: commands.last['index'], positionTimestamp: commands.last['timestamp'] }
    [204, {}, []]
  end
end

use Rack::Deflater
map('/raft/commands') { run listener }
map('/notes') { run ->(_) { lock.synchronize { Webhook.respond(200, notes) } } }
