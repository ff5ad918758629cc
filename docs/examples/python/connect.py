"""Opens the clients that the example programs use."""

import os

import miruvor

# Without $MIRUVOR_USER they use neither TLS nor a password, which suits the playground.
ROUTERS = os.environ.get("MIRUVOR_ENDPOINTS", "localhost:7400")
NAMESPACE = os.environ.get("MIRUVOR_NAMESPACE", "demo")
USER = os.environ.get("MIRUVOR_USER")
PASSWORD = os.environ.get("MIRUVOR_PASSWORD")
TLS = miruvor.TLS(ca=os.environ.get("MIRUVOR_TLS_CA")) if USER else None


def client() -> miruvor.Client:
    return miruvor.Client(ROUTERS, namespace=NAMESPACE, tls=TLS, user=USER, password=PASSWORD)


def async_client() -> miruvor.AsyncClient:
    return miruvor.AsyncClient(ROUTERS, namespace=NAMESPACE, tls=TLS, user=USER, password=PASSWORD)
