// Measures the page in each frame at several widths, and replaces the frames with a list of problems.

// A laptop, the narrowest window with its layout, and a phone.
const WIDTHS = [1300, 901, 360];

function* problemsOf(page) {
  const root = page.documentElement;
  if (root.scrollWidth > root.clientWidth) yield `the page is ${root.scrollWidth} pixels wide`;
  for (const link of page.querySelectorAll(".top nav a, .top button")) {
    const box = link.getBoundingClientRect();
    const isShown = (x) => page.elementFromPoint(x, box.top + box.height / 2) === link;
    if (!isShown(box.left + 2) || !isShown(box.right - 2)) yield `${link.textContent} is cut off`;
  }
}

onload = () => {
  const frames = [...document.querySelectorAll("iframe")];
  const problems = frames.flatMap((frame) =>
    WIDTHS.flatMap((width) => {
      frame.width = width;
      frame.contentDocument.querySelectorAll("details").forEach((it) => (it.open = true));
      return [...problemsOf(frame.contentDocument)].map((it) => `${frame.title} at ${width}: ${it}`);
    }),
  );
  document.body.textContent = problems.join("\n");
  Object.assign(document.documentElement.dataset, { pages: frames.length, problems: problems.length });
};
