"""Runs the Autobahn test suite against a server that echoes bytes, such as the example `websocket_echo`.

MQTT over WebSocket has neither text nor boundaries of messages. So the suite sends binary frames where it
would send text, and joins what comes back before it compares. Left out are the cases about UTF-8 (6),
empty messages, which a stream of bytes can't tell from nothing, and 10.1.1, which counts the text frames
that the suite itself sends. Those about compression (12, 13) exchange gigabytes, so they run if named.

    python2.7 -m pip install autobahntestsuite==0.8.2
    python2.7 run_autobahn.py ws://127.0.0.1:PORT/mqtt FOLDER_FOR_REPORTS [CASES, such as "2.*" 12.1.3]
"""

import json
import os
import sys

from twisted.internet import reactor

from autobahn.websocket.protocol import WebSocketProtocol
from autobahntestsuite import fuzzing
from autobahntestsuite.case.case import Case

USUAL = ["%d.*" % section for section in range(1, 11)]
LEFT_OUT = ["6.*", "1.1.1", "1.2.1", "9.7.1", "9.8.1", "10.1.1"]
GOOD = ("OK", "NON-STRICT", "INFORMATIONAL")


def joined(events):
    """All payload in one, and what else happened; a pong may overtake the rest of a message."""
    payload = "".join(event[1] for event in events if event[0] == "message")
    return payload, [event for event in events if event[0] != "message"]


def send_binary(send_frame):
    def send(self, opcode, *arguments, **named):
        return send_frame(self, 2 if opcode == 1 else opcode, *arguments, **named)

    return send


def note_message(send_message):
    """Remembers the size of what is sent, which for some texts is not that in characters."""

    def send(self, payload, *arguments, **named):
        self.sent = len(payload)
        send_message(self, payload, *arguments, **named)

    return send


def on_message(self, payload, _):
    """Hands the bytes of a large message on when the last is there, as the kind that was sent."""
    case = self.runCase
    is_compressed = hasattr(case, "TESTDATA")
    size = self.sent if is_compressed else getattr(case, "DATALEN", getattr(case, "LEN", None))
    if size is None:
        return case.onMessage(payload, True)
    self.collected = getattr(self, "collected", "") + payload
    if len(self.collected) >= size:
        payload, self.collected = self.collected, ""
        is_binary = int(case.__class__.__name__.split("_")[1]) % 2 == 0
        case.onMessage(payload, case.TESTDATA["binary"] if is_compressed else is_binary)


def main():
    url, folder, cases = sys.argv[1], sys.argv[2], sys.argv[3:] or USUAL
    WebSocketProtocol.sendFrame = send_binary(WebSocketProtocol.sendFrame)
    WebSocketProtocol.sendMessage = note_message(WebSocketProtocol.sendMessage)
    fuzzing.FuzzingProtocol.onMessage = on_message
    Case.compare = lambda _, ours, theirs: joined(ours) == joined(theirs)
    server = {"agent": "echo", "url": url, "protocols": ["mqtt"]}
    fuzzing.startClient({"outdir": folder, "servers": [server], "cases": cases, "exclude-cases": LEFT_OUT})
    reactor.run()
    with open(os.path.join(folder, "index.json")) as report:
        results = json.load(report)["echo"]
    bad = dict((name, case) for name, case in results.items()
               if case["behavior"] not in GOOD or case["behaviorClose"] not in GOOD)
    for name, case in sorted(bad.items()):
        print("%s: %s, close %s" % (name, case["behavior"], case["behaviorClose"]))
    print("%d of %d cases passed" % (len(results) - len(bad), len(results)))
    sys.exit(1 if bad else 0)


main()
