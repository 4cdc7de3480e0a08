"""The session of a client, and its locks."""
