#!/usr/bin/env python3
"""Asks the bank for some transfers."""

import random
import socket
import time

bank = socket.socket(type=socket.SOCK_DGRAM)
for _ in range(10):
    bank.sendto(f"{random.randrange(3)} {random.randrange(3)} {random.randrange(10)}".encode(), ("bank", 7000))
    time.sleep(0.05)
