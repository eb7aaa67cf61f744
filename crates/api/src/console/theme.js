// Runs before anything is drawn, so that the page never flashes in the wrong colours.
"use strict";
{
  const kept = localStorage.getItem("syncline-theme");
  if (kept === "dark" || kept === "light") document.documentElement.dataset.theme = kept;
}
