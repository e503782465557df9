// What the console uses of the libraries in third_party.

declare module "*/novnc/core/rfb.js" {
  export default class RFB extends EventTarget {
    constructor(target: HTMLElement, socket: WebSocket);
    scaleViewport: boolean;
    background: string;
    focus(options?: FocusOptions): void;
    sendCtrlAltDel(): void;
    sendKey(keysym: number, code: string | null, down?: boolean): void;
  }
}

declare module "*/xterm/xterm.mjs" {
  export class Terminal {
    constructor(options: { cols: number; rows: number; fontFamily: string; fontSize: number; scrollback: number });
    open(parent: HTMLElement): void;
    focus(): void;
    write(data: Uint8Array): void;
    onData(listener: (text: string) => void): void;
    dispose(): void;
  }
}
