"""Names and values. The pools are small, so that independent steps often meet in one session, topic or queue."""

import random

CLIENTS = ("c0", "c1", "c2", "c3")
# The part before the hyphen is the tenant. `root` is a superuser without one.
USERS = ("acme-1", "globex-1", "root")
LISTENERS = ("default", "mounted")
# A name can be a group, a queue or a stream, and `t` is also a topic.
NAMES = ("q", "s", "t")
TOPICS = ("t", "t/a", "t/b", "u/a")
FILTERS = ("t", "t/a", "t/#", "+/a", "#")
MOUNTS = ("", "m/", "tenants/acme/", "tenants/acme/m/")
STARTS = ("earliest", "latest", "0", "3", "-1h", "1700000000000", "18446744073709551615", "")
UNUSUAL_TOPICS = ("", "/", "t/", "t//a", "t/#/a", "t+", "#", "$", "ü/温度", "t\0", "t/" * 127 + "a", "x" * 65_400)
UNUSUAL_CLIENTS = ("", "tenant:acme:c0", "$stream:s", "$queue", "$buffer", "a/+", "ü", "x" * 65_535)
SPARKPLUG_BIRTH = "spBv1.0/g/NBIRTH/n"

SUBSCRIBE_PREFIXES = (
    "$share/{group}/",
    "$share/{group}/",
    "$queue/",
    "$queue/{name}/",
    "$stream/{name}/",
    "$stream/{name}@{start}/",
    "$exclusive/",
)
PUBLISH_PREFIXES = ("$delayed/1/", "$delayed/0/", "$delayed/3600/", "$delayed/4294967296/")
RESERVED_PREFIXES = ("$SYS/", "$events/", "$bridges/", "$sparkplug/certificates/", "$will/", "$buffer/", "$share/")
PREFIXES = SUBSCRIBE_PREFIXES + PUBLISH_PREFIXES + RESERVED_PREFIXES + MOUNTS
# The broker has groups of its own with these names.
RESERVED_GROUPS = ("$queue", "$stream:s", "$skein:suspended:0")


class Pools(random.Random):
    def chance(self, probability):
        return self.random() < probability

    def pick(self, *values):
        return self.choice(values)

    def weighted(self, weights):
        return self.choices(list(weights), weights.values())[0]

    def some(self, probability, **fields):
        """Each of the fields with that probability, with one of its values."""
        return {name: self.choice(values) for name, values in fields.items() if self.chance(probability)}

    def prefixed(self, rest, usual, probability):
        """Adds one of the `usual` prefixes with that probability, and rarely any others, in any order."""
        prefixes = [self.choice(usual)] if self.chance(probability) else []
        while self.chance(0.08):
            prefixes.append(self.choice(PREFIXES))
        self.shuffle(prefixes)
        prefix = "".join(prefixes).format(
            name=self.choice(NAMES), group=self.choice(NAMES + RESERVED_GROUPS), start=self.choice(STARTS)
        )
        if self.chance(0.02):
            rest = self.choice(UNUSUAL_TOPICS)
        return (prefix[:-1] if prefix and self.chance(0.05) else prefix + rest)[:65_535]

    def topic(self):
        return self.prefixed(SPARKPLUG_BIRTH if self.chance(0.02) else self.choice(TOPICS), PUBLISH_PREFIXES, 0.1)

    def filters(self):
        """One filter under several prefixes."""
        rest = self.choice(FILTERS)
        return [self.prefixed(rest, SUBSCRIBE_PREFIXES, 0.8) for _ in range(self.pick(1, 2, 4, 8))]

    def filter(self):
        return self.filters()[0]

    def payload(self):
        return b"x" * 70_000 if self.chance(0.01) else self.pick(b"", b"1", b'{"a":1}', b"\xff\0", b"x" * 600)
