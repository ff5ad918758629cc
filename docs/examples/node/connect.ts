import { type Client, connect } from "miruvor";

/**
 * Calls work with a client of the routers in $MIRUVOR_ENDPOINTS. Without $MIRUVOR_USER it uses neither TLS nor a
 * password, which suits the playground.
 */
export async function withClient<T>(work: (kv: Client) => Promise<T>): Promise<T> {
  const { MIRUVOR_ENDPOINTS = "localhost:7400", MIRUVOR_TLS_CA: ca, MIRUVOR_USER: user } = process.env;
  const kv = await connect(
    MIRUVOR_ENDPOINTS,
    user ? { tls: { ca }, user, password: process.env.MIRUVOR_PASSWORD } : {},
  );
  try {
    return await work(kv);
  } finally {
    kv.close();
  }
}
