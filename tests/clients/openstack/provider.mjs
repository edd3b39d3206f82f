// oidc-provider over TLS on loopback, with a new signing key at each start. Everybody is alice.
// Arguments: the port, a PEM file with key and certificate, the dashboard's callback, alice's groups.
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

const [port, certificate, callback, ...groups] = process.argv.slice(2);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
const withoutBrowser = { redirect_uris: [], response_types: [] };
// Its own pages would load fonts from the internet.
const plainForm = (context, form) => { context.body = `<!DOCTYPE html>${form}`; };

const provider = new Provider(`https://localhost:${port}`, {
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  cookies: { keys: ["only for tests"] },
  clients: [
    { client_id: "atoll", client_secret: "s3cret +/%", redirect_uris: [callback] },
    { client_id: "robot", client_secret: "robot", grant_types: ["client_credentials"], ...withoutBrowser },
    {
      client_id: "cli",
      token_endpoint_auth_method: "none",
      grant_types: ["urn:ietf:params:oauth:grant-type:device_code"],
      ...withoutBrowser,
    },
  ],
  pkce: { required: () => true },
  claims: { openid: ["sub"], profile: ["preferred_username", "groups"] },
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, preferred_username: "alice", groups }) }),
  extraTokenClaims: () => ({ preferred_username: "robot", groups: ["dev"] }),
  renderError: (context, error) => { context.body = JSON.stringify(error); },
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    deviceFlow: {
      enabled: true,
      userCodeInputSource: plainForm,
      userCodeConfirmSource: plainForm,
      successSource: (context) => plainForm(context, "Confirmed"),
    },
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === "robot" ? "urn:atoll" : undefined),
      getResourceServerInfo: () => ({ audience: "cli", scope: "", accessTokenFormat: "jwt" }),
    },
  },
});

async function signIn(request, response) {
  if (request.method === "GET") {
    response.setHeader("content-type", "text/html");
    return response.end('<!DOCTYPE html><form method="post"><button>Continue as alice</button></form>');
  }
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: "17", clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId: "17" }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

const pem = readFileSync(certificate);
const serve = provider.callback();
createServer({ key: pem, cert: pem }, (request, response) =>
  (request.url.startsWith("/interaction/") ? signIn : serve)(request, response),
).listen(port, "127.0.0.1", () => console.log("ready"));
