"""The way of a call to the sidecar: connections, repeats, and requests that calls share."""
