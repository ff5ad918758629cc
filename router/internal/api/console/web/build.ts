// Builds the page into out/static, and the browser tests into out/test.
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const { metafile } = buildSync({
  entryPoints: { app: "src/main.tsx" },
  outdir: "out/static",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  lineLimit: 500,
  metafile: true,
  banner: {
    js: "/* Built from router/internal/api/console/web. The licenses of bundled packages are in licenses.txt. */",
  },
});
copyFileSync("src/index.html", "out/static/index.html");
copyFileSync("src/icon.svg", "out/static/icon.svg");

const bundled = new Set(
  Object.keys(metafile.inputs).flatMap((file) => /^node_modules\/((@[^/]+\/)?[^/]+)/.exec(file)?.[1] ?? []),
);
const licenses = [...bundled].sort().map((name) => {
  const { version } = JSON.parse(readFileSync(`node_modules/${name}/package.json`, "utf8")) as { version: string };
  return `${name} ${version}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim()}\n`;
});
writeFileSync("out/static/licenses.txt", licenses.join("\n\n"));

buildSync({
  entryPoints: readdirSync("test")
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => `test/${name}`),
  outdir: "out/test",
  bundle: true,
  packages: "external",
  platform: "node",
  format: "esm",
  target: "node26",
  sourcemap: true,
});
