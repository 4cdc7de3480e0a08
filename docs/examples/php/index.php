<?php // /srv/notes/index.php
// The site proposes each change to its node, and never writes to the database.
//
// After a 429, a 5xx or no response, the caller repeats its request with the same idempotency key, on any machine.
// The note is still added once. In an HTML form, use a random hidden field as the key.
//
// To install these five files, do this on each machine with Debian 12:
//
// 1. Run `apt-get install nginx php-fpm php-sqlite3`, and delete /etc/nginx/sites-enabled/default.
// 2. Run `install -d -o www-data -m 700 /var/lib/notes`.
// 3. Create a secret with `(umask 077; echo "whsec_$(openssl rand -base64 24)" > app.secret)`.
// 4. Put that secret and your application's token into php-fpm.conf, and let only root read it.
// 5. Copy each file to the path in its first line, and run `systemctl reload php8.2-fpm nginx`.
// 6. Install the node with APP_URL=http://127.0.0.1:8081/raft and APP_SECRET_FILE=app.secret.
//    See docs/operate/installing.md.

require __DIR__ . '/common.php';

function call_node(string $method, string $path, array $headers = [], string $body = ''): array {
    $text = @file_get_contents("http://127.0.0.1:4001$path?timeout=5s", false, stream_context_create(['http' => [
        'method' => $method,
        'header' => ['Authorization: Bearer ' . getenv('API_TOKEN'), ...$headers],
        'content' => $body,
        'timeout' => 10,
        'ignore_errors' => true,
    ]]));
    $answer = json_decode((string) $text, true) ?? respond(503, ['error' => 'unreachable']);
    $status = (int) explode(' ', $http_response_header[0])[1];
    // The command took effect, but its result is lost. A 5xx would make the caller repeat it indefinitely.
    if (($answer['code'] ?? '') === 'result-unknown') respond(409, ['error' => 'result-unknown']);
    return $status === 200 ? $answer : respond($status, ['error' => $answer['code']]);
}

if ($_SERVER['REQUEST_METHOD'] === 'POST') {
    $key = $_SERVER['HTTP_IDEMPOTENCY_KEY'] ?? '';
    if (!preg_match('/^[\w-]{1,100}$/D', $key)) respond(400, ['error' => 'send an Idempotency-Key']);
    $command = json_encode(['text' => $_POST['text'] ?? null], JSON_INVALID_UTF8_SUBSTITUTE);
    $headers = ['Content-Type: application/json', "Idempotency-Key: note-$key"];
    $result = call_node('POST', '/v1/commands', $headers, $command)['result'];
    respond(isset($result['error']) ? 400 : 200, $result);
}

// After the barrier, this machine's database has every acknowledged note.
call_node('GET', '/v1/barrier');
respond(200, [...select(open_database(), 'SELECT id, text FROM notes ORDER BY id DESC LIMIT 20')]);
