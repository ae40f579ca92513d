"""Three brokers are exchanged for newer ones, one at a time, while clients write and read; then back, and forward again.

Nothing is broken on purpose: what is judged is that two versions work together, that each opens what the other wrote, and that
nobody notices.
"""

import os
import signal

from brokers import COUNT
from round import Round


class Upgrade(Round):
    def __init__(self, asked, scratch, wires):
        super().__init__(asked, scratch, wires, with_disks=False)
        self.older = os.path.realpath(asked.upgrade_from)
        for broker in self.brokers:
            broker.binary = self.older

    def steps(self):
        self.begin(COUNT, in_sync_min=2)
        for name, binary in (("newer", self.binary), ("older", self.older), ("newer", self.binary)):
            for broker in self.brokers:
                self.exchange(broker, binary)
                self.whole(COUNT)
                self.go_on(f"broker {broker.node} is of the {name} version")

    def exchange(self, broker, binary):
        broker.signal(signal.SIGTERM)
        self.wrong += filter(None, [broker.ended()])
        broker.binary = binary
        broker.start()
