// Runs npm's oidc-provider with its development login form, which accepts any password.
// Usage: node oidc_provider.mjs PACKAGE_DIRECTORY ISSUER REDIRECT_URI PEM_FILE
import { readFileSync } from "node:fs";
import { createServer } from "node:https";

const [directory, issuer, redirectUri, pemFile] = process.argv.slice(2);
const { default: Provider } = await import(`${directory}/node_modules/oidc-provider/lib/index.js`);

// The user "many" has as many group IDs as Microsoft Entra puts into a token.
const groupIds = Array.from({ length: 199 }, () => crypto.randomUUID());
const groups = { ali: ["staff"], many: [...groupIds, "staff"] };

const provider = new Provider(issuer, {
  clients: [{ client_id: "shop", client_secret: "s3cret+/=", redirect_uris: [redirectUri] }],
  claims: { email: ["email"], groups: ["groups"] },
  // Otherwise these claims are only at the UserInfo endpoint.
  conformIdTokenClaims: false,
  pkce: { required: () => true },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, groups: groups[sub] ?? [] }),
  }),
});

const pem = readFileSync(pemFile);
createServer({ key: pem, cert: pem }, provider.callback()).listen(new URL(issuer).port);
