"""The calls that an application makes, for asyncio."""
