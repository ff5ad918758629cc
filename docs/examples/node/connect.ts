import { type Client, connect } from "miruvor";

/**
 * Calls work with a client of $MIRUVOR_NAMESPACE at the routers in $MIRUVOR_ENDPOINTS. Without $MIRUVOR_USER it uses
 * neither TLS nor a password. The defaults suit the playground.
 */
export async function withClient<T>(work: (kv: Client) => Promise<T>): Promise<T> {
  const { MIRUVOR_ENDPOINTS = "localhost:7400", MIRUVOR_TLS_CA: ca, MIRUVOR_USER: user } = process.env;
  const namespace = process.env.MIRUVOR_NAMESPACE ?? "demo";
  const kv = await connect(
    MIRUVOR_ENDPOINTS,
    user ? { namespace, tls: { ca }, user, password: process.env.MIRUVOR_PASSWORD } : { namespace },
  );
  try {
    return await work(kv);
  } finally {
    kv.close();
  }
}
