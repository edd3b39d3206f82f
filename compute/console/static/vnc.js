import RFB from "./novnc/core/rfb.js";
import { connect, stage } from "./session.js";

const SHIFT = 0xffe1;
const KEYSYMS = { "\n": 0xff0d, "\t": 0xff09 };
const KEY_PAUSE_MS = 20; // the guest's keyboard holds 16 bytes

const screen = new RFB(stage, connect(() => screen.focus()));
screen.scaleViewport = true;
screen.background = "#000";

async function type(characters) {
  for (const character of characters) {
    const isShifted = /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character);
    if (isShifted) screen.sendKey(SHIFT, null, true);
    screen.sendKey(KEYSYMS[character] ?? character.codePointAt(0), null);
    if (isShifted) screen.sendKey(SHIFT, null, false);
    await new Promise((done) => setTimeout(done, KEY_PAUSE_MS));
  }
}

const dialog = document.querySelector("dialog");
const text = document.getElementById("text");
document.getElementById("restart").addEventListener("click", () => screen.sendCtrlAltDel());
document.getElementById("paste").addEventListener("click", () => dialog.showModal());
text.addEventListener("input", () => {
  const foreign = text.value.match(/[^\n\t -~]/u);
  text.setCustomValidity(foreign ? `A US keyboard has no ${foreign[0]}.` : "");
});
dialog.addEventListener("close", () => {
  if (dialog.returnValue === "type") type(text.value);
  dialog.returnValue = text.value = "";
});
