"""Workers, and the attempts that they run."""
