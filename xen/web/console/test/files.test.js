import assert from "node:assert/strict";
import test from "node:test";
import { savedName } from "../web/model/files.js";

test("a guest's name chooses no folder and no hidden file", () => {
  assert.equal(savedName("Büro Plan.txt", false), "Büro Plan.txt");
  assert.equal(savedName(".bashrc", false), "_bashrc");
  assert.equal(savedName("..\\\\..\\\\a\\x0a.exe", false), "_._.._a_.exe");
  assert.equal(savedName("vg:root", true), "vg_root.tar");
});
