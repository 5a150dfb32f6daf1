"""The login program of kcat, confluent-kafka and kafka-python: see `security/clients.py`."""

import logging
import subprocess
import sys
import time
from collections.abc import Callable
from importlib import import_module
from os import environ
from pathlib import Path
from typing import Any

MECHANISM, SECRET, TOPIC = environ["MECHANISM"], environ["SECRET"], environ["TOPIC"]
BURST = 100


def produce(send: Callable[[list[bytes]], object]) -> list[bytes]:
    """Returns the values sent. The time counts from the first acknowledgement."""
    values: list[bytes] = []
    end = None
    while end is None or time.monotonic() < end:
        values += [b"%d" % (len(values) + index) for index in range(BURST)]
        send(values[-BURST:])
        end = end or time.monotonic() + int(environ["DURATION"])
    return values


def librdkafka_settings() -> dict[str, Any]:
    settings = {"bootstrap.servers": environ["BOOTSTRAP"], "ssl.ca.location": environ["CA"]}
    if MECHANISM == "SSL":
        pem = environ["CERTIFICATE"]
        return settings | {"security.protocol": "SSL", "ssl.certificate.location": pem, "ssl.key.location": pem}
    settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM}
    if MECHANISM == "OAUTHBEARER":
        return {**settings, "oauth_cb": lambda _: (SECRET, time.time() + 3600)}
    return settings | {"sasl.username": environ["LOGIN"], "sasl.password": SECRET}


def kcat() -> None:
    program = Path(environ["CLIENTS"], "kcat", "command").read_text().strip()
    command = [program, "-t", TOPIC, "-p0", *(f"-X{name}={value}" for name, value in librdkafka_settings().items())]
    sent = produce(lambda values: subprocess.run([*command, "-P"], input=b"\n".join(values), check=True))
    assert subprocess.check_output([*command, "-C", "-e"]).split() == sent


def confluent_kafka() -> None:
    library = import_module("confluent_kafka")
    errors: list[object] = []
    settings = librdkafka_settings()
    producer = library.Producer(settings | {"enable.idempotence": True, "error_cb": errors.append})

    def send(values: list[bytes]) -> None:
        for value in values:
            producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, _: errors.append(error))
        while producer.flush(0.1) and not any(errors):
            pass
        assert not any(errors), next(filter(None, errors))
        errors.clear()

    sent = produce(send)
    consumer = library.Consumer(settings | {"group.id": TOPIC, "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC])
    assert [consumer.poll(30).value() for _ in sent] == sent
    consumer.close()


def kafka_python() -> None:
    library = import_module("kafka")
    # It reports some causes only in its log.
    logging.basicConfig(level=logging.WARNING)
    settings: dict[str, Any] = {"bootstrap_servers": environ["BOOTSTRAP"].split(","), "ssl_cafile": environ["CA"]}
    if MECHANISM == "SSL":
        pem = environ["CERTIFICATE"]
        settings |= {"security_protocol": "SSL", "ssl_certfile": pem, "ssl_keyfile": pem}
    else:
        provider = import_module("kafka.net.sasl.oauth").AbstractTokenProvider
        settings |= {
            "security_protocol": "SASL_SSL",
            "sasl_mechanism": MECHANISM,
            "sasl_plain_username": environ["LOGIN"],
            "sasl_plain_password": SECRET,
            "sasl_oauth_token_provider": type("Provider", (provider,), {"token": lambda _: SECRET})(),
        }
    producer = library.KafkaProducer(bootstrap_timeout_ms=5000, **settings)

    def send(values: list[bytes]) -> None:
        for future in [producer.send(TOPIC, value, partition=0) for value in values]:
            future.get(30)

    sent = produce(send)
    producer.close()
    consumer = library.KafkaConsumer(TOPIC, group_id=TOPIC, auto_offset_reset="earliest", **settings)
    assert [next(consumer).value for _ in sent] == sent
    consumer.close()


{"kcat": kcat, "confluent-kafka": confluent_kafka, "kafka-python-3": kafka_python}[sys.argv[1]]()
