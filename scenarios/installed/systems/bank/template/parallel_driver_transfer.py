#!/usr/bin/env python3
"""Asks the bank for some transfers."""

import socket
import time

from antithesis.random import get_random

bank = socket.socket(type=socket.SOCK_DGRAM)
for _ in range(10):
    bank.sendto(f"{get_random() % 3} {get_random() % 3} {get_random() % 10}".encode(), ("bank", 7000))
    time.sleep(0.05)
