// Posts the code from the fragment of a sign-in link; see sign_in_link.py.

const form = document.getElementById("link-form");
const key = localStorage.getItem("key") ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
localStorage.setItem("key", key);
form.elements.key.value = key;

function submitCode() {
  if (!location.hash) return;
  form.elements.code.value = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  form.submit();
}

// A new link that is pasted into this tab changes only the fragment, and loads no page.
addEventListener("hashchange", submitCode);
submitCode();
