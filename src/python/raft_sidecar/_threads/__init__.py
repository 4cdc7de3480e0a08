"""The same calls for threads. They run those for asyncio on an event loop in the background."""
