// Logs in to a broker that has only OAuth, at the provider oidc-provider.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import { browser, click, failures, follow, HOSTILE, page, see, setup, submit } from "./page.mjs";

const { default: Provider } = await import(createRequire(import.meta.url).resolve("oidc-provider"));
const SECRET = "a: secret+&";
const newKey = () => generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const key = newKey();
const server = http.createServer();
await once(server.listen(0, "127.0.0.1"), "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;

writeFileSync(`${setup.directory}/secret`, `${SECRET}\r\n`);
const settings = `data_dir=data listeners=SASL_PLAINTEXT://127.0.0.1:0 peer_listen=127.0.0.1:0
  http_listen=127.0.0.1:0 sasl.mechanisms=OAUTHBEARER oauth.issuer=${issuer} oauth.jwks=${issuer}/jwks
  oauth.audience=console oauth.groups_claim=groups acl.enabled=true acl.super_users=Group:admins
  console.oidc_client_id=console console.oidc_client_secret_file=secret oauth.subject_claim=name`;
const args = ["serve", ...settings.split(/\s+/).map((it) => `--set=${it}`)];
const broker = spawn(setup.synod, args, { cwd: setup.directory, env: {}, stdio: [0, "pipe", 2] });
process.on("exit", () => broker.kill("SIGKILL"));
broker.on("exit", () => process.exit(1));
const root = `http://${/http=(\S+)/.exec(await once(broker.stdout, "data"))[1]}`;

let groups = ["billing", HOSTILE];
let lifetime = 600;
let forge;
const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "console",
      client_secret: SECRET,
      redirect_uris: [`${root}/console/oidc-callback`],
      grant_types: ["authorization_code", "refresh_token"],
    },
  ],
  jwks: { keys: [key.export({ format: "jwk" })] },
  claims: { openid: ["sub", "name", "groups"] },
  pkce: { required: () => true },
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  ttl: { AuthorizationCode: 600, IdToken: () => lifetime },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, name: HOSTILE, groups }) }),
});
provider.use(async (context, next) => {
  await next();
  // Its pages would request a font from another host.
  if (typeof context.body === "string") context.body = context.body.replace(/@import.*/, "");
  const claims = context.body?.id_token?.split(".")[1];
  if (forge && claims) context.body.id_token = forge(JSON.parse(Buffer.from(claims, "base64url")));
});
server.on("request", provider.callback());

function token(claims, signer = key) {
  const iat = Math.floor(Date.now() / 1000);
  const parts = [
    { alg: "RS256" },
    { iss: issuer, aud: "console", name: "ann", iat, exp: iat + 600, ...claims },
  ];
  const signed = parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".");
  return `${signed}.${sign("sha256", Buffer.from(signed), signer).toString("base64url")}`;
}

async function api(bearer, method, path, body) {
  const options = { method, body, headers: { authorization: `Bearer ${bearer}` } };
  return (await fetch(`${root}/api/v1/${path}`, options)).status;
}

async function useTheApi() {
  const admin = token({ groups: ["admins"] });
  for (const name of ["invoices", "salaries"])
    assert.equal(await api(admin, "PUT", `queues/${name}`), 200);
  for (const [permission, group] of [
    ["allow", "billing"],
    ["deny", "interns"],
  ]) {
    const acl = `principal=Group:${group}&operation=all&topic=invoices&group=invoices`;
    assert.equal(await api(admin, "POST", `acls/${permission}?${acl}`), 200);
  }
  const member = { groups: ["billing"] };
  for (const [bearer, status] of [
    [token(member), 200],
    [token({}), 403],
    [token({ groups: ["billing", "interns"] }), 403],
    [token({ ...member, exp: 1 }), 401],
    [token({ ...member, aud: "other" }), 401],
    [token({ ...member, iss: "other" }), 401],
    [token(member, newKey()), 401],
    ["opaque", 401],
  ]) {
    assert.equal(await api(bearer, "GET", "topics/invoices/records"), status, bearer);
    assert.equal(await api(bearer, "POST", "queues/invoices/send", "job"), status, bearer);
  }
}

async function logIn() {
  await page.goto(`${root}/console/topics?sort=name`);
  await follow("Log in with single sign-on");
  await submit("form", { login: "ann", password: "any" }, "Sign-in");
  await click("Continue");
  await page.waitForURL(`${root}/console/topics?sort=name`);
  await see(HOSTILE, ".account");
  assert.deepEqual(await page.locator("tbody td:first-child").allInnerTexts(), ["invoices"]);
  await click("Log out");
}

/** Begins a login, and returns its cookie and the provider's response. */
async function begin() {
  const { headers } = await fetch(`${root}/console/oidc-login`, { redirect: "manual" });
  const response = await page.request.get(headers.get("location"), { maxRedirects: 0 });
  return { cookie: headers.get("set-cookie").split(";")[0], url: response.headers().location };
}

async function finish({ url, cookie }, error) {
  const response = await fetch(url, { headers: { cookie }, redirect: "manual" });
  assert.match(await response.text(), error ?? /^$/);
  assert.equal(/synod_session/.test(response.headers.get("set-cookie")), !error);
}

async function rejectBadResponses() {
  const [own, other] = [await begin(), await begin()];
  await finish({ ...own, cookie: "" }, /has expired, or began in another browser/);
  await finish({ ...own, url: other.url }, /belongs to another login/);
  await finish({ ...own, url: own.url.replace("iss=", "iss=x") }, /another provider/);
  const code = /code=[^&]*/;
  await finish(
    { ...own, url: own.url.replace(code, code.exec(other.url)[0]) },
    /rejected the login/,
  );
  for (const [change, signer, error] of [
    [{ exp: 1 }, key, /has expired/],
    [{ nonce: "old" }, key, /another login/],
    [{ aud: "other" }, key, /another client/],
    [{ iss: "other" }, key, /another issuer/],
    [{}, newKey(), /cluster rejected the token/],
  ]) {
    forge = (claims) => token({ ...claims, ...change }, signer);
    await finish(await begin(), error);
  }
  forge = undefined;
  await finish(own);
  return own;
}

/** The open page follows each new token, until the replay makes the provider revoke the login. */
async function refreshAndReplay(used) {
  lifetime = 6;
  await page.goto(`${root}/console/oidc-login?next=topics`);
  await see("invoices");
  groups = ["admins"];
  await see("salaries");
  await finish(used, /rejected the login/);
  await see("Log in", "h1");
}

try {
  await useTheApi();
  await logIn();
  await refreshAndReplay(await rejectBadResponses());
  assert.deepEqual(failures, []);
} catch (error) {
  console.error(`The page ${page.url()} shows:\n${await page.innerText("body")}`);
  throw error;
} finally {
  await browser.close();
}
process.exit(0);
