// The stretched clock, and the strip that shows who had heard when.

/** Milliseconds go by slowly, and what comes later faster: in each second about e times as much as before it. */
const STRETCH_US = 8000;
/** Where the strip may end: it keeps still while the clock goes on. */
const ENDS = [1e6, 3e6, 1e7, 3e7, 6e7, 1.8e8, 6e8, 1.8e9, 4.3e9];
const MARKS = [[0, "0"], [1e4, "10 ms"], [1e5, "100 ms"], [1e6, "1 s"], [1e7, "10 s"], [6e7, "1 min"], [6e8, "10 min"]];
/** As the middle of a slider's thumb keeps away from both ends. */
const INSET = 8;
/** Lines can be told apart without their colours. */
const DASHES = { classic: [6, 3], matching: [], "thesis-classic": [2, 3], "thesis-matching": [10, 3, 2, 3] };

function stretched(micros) {
  return Math.log1p(Math.max(0, micros) / STRETCH_US);
}

function unstretched(x) {
  return STRETCH_US * Math.expm1(x);
}

function stripEnd(furthest) {
  return ENDS.find((end) => end >= furthest) ?? furthest;
}

/** The curves are drawn when somebody has heard; a frame only moves the hand. */
class Strip {
  constructor() {
    this.canvas = document.getElementById("curves");
    this.hand = document.getElementById("hand");
  }

  /** Takes as many dots as there is room. */
  fit() {
    const dots = window.devicePixelRatio || 1;
    [this.width, this.height] = [this.canvas.clientWidth, this.canvas.clientHeight];
    [this.canvas.width, this.canvas.height] = [Math.round(this.width * dots), Math.round(this.height * dots)];
    this.pen = this.canvas.getContext("2d");
    this.pen.scale(dots, dots);
    this.shown = "";
  }

  x(micros, end) {
    return INSET + ((this.width - 2 * INSET) * stretched(micros)) / stretched(end);
  }

  draw(panels, { end, now }) {
    const shown = [end, ...panels.flatMap(({ film }) => [film.message, film.scene().heard.length])].join();
    if (shown !== this.shown) this.drawCurves(panels, end);
    this.shown = shown;
    this.hand.style.transform = `translateX(${this.x(now, end).toFixed(1)}px)`;
  }

  drawCurves(panels, end) {
    const { pen, width, height } = this;
    const x = (micros) => this.x(micros, end);
    const y = (share) => height - 16 - (height - 20) * share;
    pen.clearRect(0, 0, width, height);
    pen.lineWidth = 1;
    pen.font = "11px system-ui, sans-serif";
    pen.fillStyle = colours.soft;
    pen.strokeStyle = colours.line;
    for (const [micros, text] of MARKS) {
      if (micros > end) break;
      pen.beginPath();
      pen.moveTo(x(micros), 2);
      pen.lineTo(x(micros), height - 14);
      pen.stroke();
      pen.textAlign = micros === 0 ? "left" : x(micros) > width - 30 ? "right" : "center";
      pen.fillText(text, micros === 0 ? 4 : Math.min(x(micros), width - 2), height - 3);
    }
    for (const { mode, film } of panels) {
      const { at, heard } = film.scene();
      pen.beginPath();
      pen.moveTo(x(0), y(1 / film.nodes));
      heard.forEach((time, index) => {
        pen.lineTo(x(time - at), y((index + 1) / film.nodes));
        pen.lineTo(x(time - at), y((index + 2) / film.nodes));
      });
      [pen.strokeStyle, pen.fillStyle] = [colours[mode], colours[mode]];
      pen.lineWidth = 2.5;
      pen.setLineDash(DASHES[mode]);
      pen.stroke();
      pen.beginPath();
      disc(pen, [x((heard.at(-1) ?? at) - at), y((heard.length + 1) / film.nodes)], 3);
      pen.fill();
    }
    pen.setLineDash([]);
  }
}
