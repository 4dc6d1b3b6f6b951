"""A quorum queue of RabbitMQ. With an argument, the program declares it."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable
from typing import Any

import pika

import reenact

QUEUE = "messages"
channels: dict[str, Any] = {}


def on(node: str, operation: Callable[[Any], Any]) -> Any:
    """Uses the channel to a node. After an error, the next operation makes a new one."""
    channel = channels.pop(node, None)
    if channel is None:
        limits = {"heartbeat": 4, "socket_timeout": 2, "stack_timeout": 3, "blocked_connection_timeout": 3}
        try:
            channel = pika.BlockingConnection(pika.ConnectionParameters(node, **limits)).channel()
            channel.confirm_delivery()
        except Exception as error:
            raise reenact.Refused(repr(error)) from error
    # Without a majority, the node stays silent, and pika has no timeout for that.
    signal.alarm(3)
    try:
        result = operation(channel)
    finally:
        signal.alarm(0)
    channels[node] = channel
    return result


def give_up(*_: object) -> None:
    raise RuntimeError("the node does not answer")


def put(value: int) -> None:
    durable = pika.BasicProperties(delivery_mode=2)
    on(reenact.node(), lambda channel: channel.basic_publish("", QUEUE, str(value), durable, mandatory=True))


def take() -> tuple[bytes, tuple[str, int]] | None:
    delivery, _, body = on(reenact.node(), lambda channel: channel.basic_get(QUEUE))
    return (body, (reenact.node(), delivery.delivery_tag)) if delivery else None


def acknowledge(receipt: tuple[str, int]) -> None:
    on(receipt[0], lambda channel: channel.basic_ack(receipt[1]))


signal.signal(signal.SIGALRM, give_up)
if sys.argv[1:]:
    on(reenact.node(), lambda channel: channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"}))
else:
    reenact.run_queue(put, take, acknowledge)
