// The current account and the login form.

import { Failure, TOKEN, get, send } from "./api.js";
import { field, h } from "./dom.js";
import { button, dialog } from "./widgets.js";

/** @type {Account} */
export const account = { user: null, writable: false };

/** Loads the account, after a login if the server demands one. */
export async function loadAccount() {
  for (;;) {
    const result = await get("login");
    if (!(result instanceof Failure)) return void Object.assign(account, result);
    if (result.status !== 401) return;
    if (localStorage.getItem(TOKEN)) localStorage.removeItem(TOKEN);
    else await logIn(true);
  }
}

/** Resolves when the form closes. It is a dialog so that an open editor survives an expired login. @param {boolean} isRequired */
export function logIn(isRequired) {
  const { element, show, fail } = dialog("Log in to Oxkeeper", isRequired ? "login required" : "login");
  const content = [
    h("p.muted", {}, "Use a digest or SASL identity. Its ACL permissions decide what you can see and change."),
    h(
      "label",
      {},
      "User",
      h("input", { id: "user", autocomplete: "username", autocapitalize: "off", required: true, autofocus: true }),
    ),
    h("label", {}, "Password", h("input", { id: "password", type: "password", autocomplete: "current-password" })),
    !isSecureContext &&
      h("p.muted", {}, "This connection is not encrypted. Set admin.forceHttps=true to protect your password."),
  ];
  show(
    content,
    [!isRequired && button("Cancel", () => element.close()), h("button.primary", {}, "Log in")],
    async () => {
      /** @type {{token: string} | Failure} */
      const result = await send(
        "POST",
        "login",
        {},
        JSON.stringify({ user: field("user").value, password: field("password").value }),
      );
      if (result instanceof Failure) return fail(result.message);
      localStorage.setItem(TOKEN, result.token);
      element.close();
    },
  );
  return new Promise((resolve) => element.addEventListener("close", resolve));
}

export async function logOut() {
  await send("DELETE", "login");
  localStorage.removeItem(TOKEN);
  location.reload();
}
