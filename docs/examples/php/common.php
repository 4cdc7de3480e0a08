<?php // /srv/notes/common.php

function open_database(string $file = '/var/lib/notes/notes.db'): SQLite3 {
    $db = new SQLite3($file);
    $db->enableExceptions(true);
    $db->busyTimeout(30_000);
    return $db;
}

// The position is the index of the last command that the database contains.
function position(SQLite3 $db): int {
    return $db->querySingle('SELECT position FROM raft') ?? 0;
}

function save_position(SQLite3 $db, int $position): void {
    $db->exec("REPLACE INTO raft VALUES (1, $position)");
}

function select(SQLite3 $db, string $query): Generator {
    $rows = $db->query($query);
    while ($row = $rows->fetchArray(SQLITE3_ASSOC)) yield $row;
}

function respond(int $status, mixed $body): never {
    $text = json_encode($body, JSON_THROW_ON_ERROR);
    header('Content-Type: application/json', true, $status);
    header('Content-Length: ' . strlen($text));
    exit($text);
}
