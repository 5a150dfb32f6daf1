// The token moves from the printed address to `sessionStorage`, so that links never carry it. A tab
// that a link opened asks the other tabs of the same origin, which unlike a cookie includes the port.

const tabs = new BroadcastChannel("token");

export const token = () => sessionStorage.getItem("token");

/**
 * Keeps the token if `text` is one, or the printed address.
 * @param {string} text
 */
export function acceptToken(text) {
  const found = text.trim().match(/(?:^|#)([0-9a-f]{32})$/)?.[1];
  if (found && found !== token()) {
    sessionStorage.setItem("token", found);
    dispatchEvent(new Event("token"));
  }
  return !!found;
}

export function takeTokenFromAddress() {
  if (acceptToken(location.hash)) {
    history.replaceState(null, "", "#/overview");
    tabs.postMessage(token());
  } else if (!token()) {
    tabs.postMessage(null);
  }
}

tabs.onmessage = (/** @type {MessageEvent} */ { data }) => {
  if (data) acceptToken(data);
  else if (token()) tabs.postMessage(token());
};
