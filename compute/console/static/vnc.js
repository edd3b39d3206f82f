import LAYOUTS from "./layouts.js";
import RFB from "./novnc/core/rfb.js";
import { connect, stage } from "./session.js";
import { strokesOf, type } from "./typing.js";

const screen = new RFB(stage, connect(() => screen.focus()));
screen.scaleViewport = true;
screen.background = "#000";

const dialog = document.querySelector("dialog");
const [text, way, paste] = ["text", "way", "paste"].map((id) => document.getElementById(id));
let left = []; // the rest of the text that is being typed

way.lastElementChild.append(...Object.entries(LAYOUTS).map(([layout, [name]]) => new Option(name, layout)));
document.getElementById("restart").addEventListener("click", () => screen.sendCtrlAltDel());
screen.addEventListener("disconnect", () => (left = []));
paste.addEventListener("click", () => (left.length ? (left = []) : dialog.showModal()));
dialog.addEventListener("input", () => {
  const foreign = [...new Set(text.value)].find((one) => !strokesOf(way.value, one));
  text.setCustomValidity(foreign ? `This keyboard has no ${foreign}. The serial console takes any text.` : "");
});
dialog.addEventListener("close", async () => {
  left = dialog.returnValue === "type" ? [...text.value] : [];
  dialog.returnValue = text.value = "";
  while (left.length) {
    paste.textContent = `Stop typing (${left.length} left)`;
    await type(screen, way.value, left.shift());
  }
  paste.textContent = "Paste text";
});
