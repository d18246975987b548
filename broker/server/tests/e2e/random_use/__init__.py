"""Random use of the real broker, in search of aborts and hangs.

`plan` turns a seed into steps, with the generators `packets`, `calls` and `settings`, which draw from `pools`. The
steps depend on the seed alone. `runner` executes them on a `deployment`, with a `connection` for each client.
"""
