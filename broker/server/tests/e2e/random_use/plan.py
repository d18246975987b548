"""The steps of one seed: periods of use, separated by restarts."""

from dataclasses import dataclass
from signal import SIGKILL, SIGTERM, Signals

from . import settings
from .calls import Operator
from .packets import SLOTS, Client
from .pools import Pools


@dataclass
class Stop:
    nodes: list[int]
    signal: Signals


@dataclass
class Start:
    # The new shard count of each stopped node.
    shards: dict[int, int]


@dataclass
class Check:
    """Waits until all nodes are ready, and all requests have their responses."""


class Plan:
    def __init__(self, seed, nodes):
        self.pools = pools = Pools(f"{seed} {nodes}")
        self.nodes = nodes
        self.settings = settings.initial(pools)
        self.shards = [self.shard_count() for _ in range(nodes)]
        self.clients = [Client(pools, slot, nodes) for slot in range(SLOTS)]
        self.operator = Operator(pools, nodes)

    def shard_count(self):
        return self.pools.randint(2, 4) if self.nodes == 1 else self.pools.randint(1, 2)

    def steps(self):
        pools = self.pools
        for _ in range(8 if self.nodes == 1 else 3):
            yield from self.use(300)
            yield Check()
            # Requests are in progress when the signal arrives.
            yield from self.use(30)
            stopped = pools.sample(range(self.nodes), self.nodes if pools.chance(0.2) else 1)
            yield Stop(stopped, pools.pick(SIGTERM, SIGKILL))
            if len(stopped) < self.nodes:
                # Half of the time, the node returns only after the failover.
                yield from self.use(50)
                if pools.chance(0.5):
                    yield Check()
                    yield from self.use(100)
            yield Start({node: self.shard_count() for node in stopped})
            yield from self.use(30)
            yield Check()
        yield from self.use(200)
        yield Check()

    def use(self, count):
        for _ in range(count):
            yield (self.operator if self.pools.chance(0.15) else self.pools.choice(self.clients)).step()
