// Replaces the `mermaid` blocks of a page of the site with diagrams, as GitHub does.
(() => {
  const blocks = [...document.querySelectorAll("code.language-mermaid")];
  if (blocks.length === 0) return;

  /**
   * @param {Element} block
   * @param {string} id
   */
  async function draw(block, id) {
    const figure = document.createElement("figure");
    try {
      // eslint-disable-next-line no-restricted-properties -- Mermaid returns markup.
      figure.innerHTML = (await mermaid.render(id, block.textContent ?? "")).svg;
      figure.className = "diagram";
      // A background of its own keeps the diagram legible in the dark themes.
      figure.style.cssText = "margin: 1em 0; padding: 1em; background: white; text-align: center";
      block.parentElement?.replaceWith(figure);
    } catch (error) {
      figure.className = "diagram-error";
      figure.textContent = String(error).replaceAll("\n", " ");
      block.parentElement?.before(figure);
    }
  }

  // The library is large, so only pages with a diagram load it.
  const library = document.createElement("script");
  library.src = `${path_to_root}mermaid/mermaid.tiny.js`;
  library.onload = async () => {
    mermaid.initialize({ startOnLoad: false, suppressErrorRendering: true });
    for (const [index, block] of blocks.entries()) await draw(block, `diagram-${index}`);
  };
  document.head.append(library);
})();
