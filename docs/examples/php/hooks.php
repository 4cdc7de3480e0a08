<?php // /srv/notes/hooks.php
// The hooks that the node calls. To adapt them, change `apply`, `digest` and the tables. Then check them on a test
// machine without a running node, because the check overwrites the database:
//
//   raft-sidecar check-hooks http://127.0.0.1:8081/raft --secret whsec_... --command '{"text":"note {n}"}'
//
// If `raft-sidecar status` shows a 500 from a hook, PHP's error is in /var/log/nginx/error.log.
//
// For snapshots and restores of a large database, raise the node's APP_TIMEOUT_MS and PHP's max_execution_time.
// A restore also needs room for temporary copies of the database: two in /tmp, and two in /var/lib.

require __DIR__ . '/common.php';

// An exception would stop all delivery, so an invalid command gets a result.
function apply(SQLite3 $db, mixed $command): array {
    $text = $command['text'] ?? null;
    if (!is_string($text) || str_contains($text, "\0")) return ['error' => 'invalid'];
    $insert = $db->prepare('INSERT INTO notes (text) VALUES (?)');
    $insert->bindValue(1, $text);
    $insert->execute();
    return ['id' => $db->lastInsertRowID()];
}

function digest(SQLite3 $db): string {
    $hash = hash_init('sha256');
    foreach (select($db, 'SELECT * FROM notes ORDER BY id') as $row) hash_update($hash, serialize($row));
    return hash_final($hash);
}

function is_signed(string $name, string $content): bool {
    // A node has two secrets during a rotation.
    if (!preg_match_all('~whsec_([A-Za-z0-9+/]{32,}=*)~', getenv('APP_SECRET'), $secrets))
        respond(500, ['error' => 'set APP_SECRET in the pool of the hooks']);
    $id = $_SERVER['HTTP_WEBHOOK_ID'] ?? '';
    // Several hooks sign the same content, so only the id tells them apart. A batch is identified by its body.
    if ($name !== 'apply' && !str_ends_with(rtrim($id, '-0123456789'), "-$name")) return false;
    $time = $_SERVER['HTTP_WEBHOOK_TIMESTAMP'] ?? '';
    foreach ($secrets[1] as $secret) {
        $wanted = 'v1,' . base64_encode(hash_hmac('sha256', "$id.$time.$content", base64_decode($secret), true));
        foreach (explode(' ', $_SERVER['HTTP_WEBHOOK_SIGNATURE'] ?? '') as $given)
            if (hash_equals($wanted, $given)) return abs(time() - (int) $time) <= 300;
    }
    return false;
}

// PHP refuses half an emoji, such as "\ud83d", although that is valid JSON. It becomes U+FFFD here.
function decode(string $json): array {
    $escapes = '/\\\\(?:\\\\|ud[89ab]..\\\\ud[c-f]..|(ud[89a-f]..))/i'; // a backslash, a whole pair, or a half
    $json = preg_replace_callback($escapes, fn ($found) => isset($found[1]) ? '\ufffd' : $found[0], $json);
    // An integer from 2^63 becomes a string, because a float would lose digits.
    return json_decode($json, true, flags: JSON_THROW_ON_ERROR | JSON_BIGINT_AS_STRING);
}

$hook = "$_SERVER[REQUEST_METHOD] $_SERVER[DOCUMENT_URI]";
$name = $hook === 'PUT /raft/snapshot' ? 'restore' : basename($hook);
$content = $name === 'restore' ? $_SERVER['HTTP_RAFT_POSITION'] ?? '' : file_get_contents('php://input');
if (!is_signed($name, $content)) respond(401, ['error' => 'the signature does not match APP_SECRET and this hook']);

$db = open_database();
$db->exec('
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS raft (id INTEGER PRIMARY KEY, position INTEGER NOT NULL) STRICT;
    CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL) STRICT;
');

// A rollback can leave this code with commands or a snapshot of later rules.
const VERSION = 1;
function require_version(int $version): void {
    if ($version > VERSION) respond(503, ['error' => "deploy a release that knows version $version"]);
}

switch ($hook) {
    case 'POST /raft/apply':
        ['after' => $after, 'commands' => $commands] = decode($content);
        $last = $commands === [] ? $after : end($commands)['index'];
        if (!is_int($last)) respond(400, ['error' => 'this is not a batch']);
        foreach ($commands as $entry) require_version($entry['version'] ?? 1);
        // After a timeout, the node repeats a batch that another worker may still be applying. So take the write lock
        // first. PHP rolls back a transaction that is open at the end of a request.
        $db->exec('BEGIN IMMEDIATE');
        if ($after !== position($db)) respond(409, ['position' => position($db)]);
        $results = array_map(fn ($entry) => apply($db, $entry['command'] ?? null), $commands);
        save_position($db, $last);
        $db->exec('COMMIT');
        respond(200, ['results' => $results]);

    case 'GET /raft/position':
        $db->exec('BEGIN IMMEDIATE'); // waits for a batch in progress
        $machine = ['version' => VERSION, 'deterministic' => true, 'digest' => true];
        respond(200, ['position' => position($db), 'machine' => $machine]);

    case 'GET /raft/digest':
        $db->exec('BEGIN IMMEDIATE');
        respond(200, ['position' => position($db), 'digest' => digest($db)]);

    case 'POST /raft/snapshot':
        $path = stream_get_meta_data($file = tmpfile())['uri'];
        $db->exec("VACUUM INTO '$path'");
        // The position comes from the copy, because the database may have changed since.
        header('Raft-Position: ' . position(open_database($path)));
        header('Content-Type: application/octet-stream');
        // Without this header, nginx can make the output of a failed script look complete.
        header('Content-Length: ' . filesize($path));
        while (!feof($file)) echo fread($file, 65536);
        exit;

    case 'PUT /raft/snapshot':
        require_version($_SERVER['HTTP_RAFT_VERSION'] ?? 1);
        $path = stream_get_meta_data($file = tmpfile())['uri'];
        $size = stream_copy_to_stream(fopen('php://input', 'r'), $file);
        if ($size !== (int) $_SERVER['CONTENT_LENGTH'])
            respond(500, ['error' => 'cannot save the whole snapshot: is the disk full?']);
        // A proxy can shorten the body, and SQLite takes an empty file for an empty database.
        $length = (int) ($_SERVER['HTTP_RAFT_LENGTH'] ?? 0);
        if ($size !== $length) respond(400, ['error' => "$size bytes have arrived, but raft-length is $length"]);
        $snapshot = open_database($path);
        save_position($snapshot, (int) $content);
        // `backup` replaces the whole database in one transaction.
        http_response_code($snapshot->backup($db) ? 204 : 500);
        exit;

    default:
        respond(404, ['error' => 'no such hook']);
}
