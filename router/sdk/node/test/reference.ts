// Prints docs/reference/node.md.
//
// Usage: node reference.js DIRECTORY, which has index.ts. scripts/sdk runs it.
//
// It only parses the sources, with the compiler that the package needs anyway, and shows declarations as they are
// written there.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "@typescript/typescript6";

const introduction = `# Node.js reference

<!-- Made from router/sdk/node by "make sdk". Do not edit. -->

This page lists all that the package \`miruvor\` exports, and the types that those declarations name. The
[guide](../guides/sdks.md) shows how to install and use it. Times are in milliseconds.`;
const first = ["connect", "Client", "Transaction", "OpenTransaction", "Snapshot", "Claim"];

type Declaration = ts.FunctionDeclaration | ts.ClassDeclaration | ts.InterfaceDeclaration | ts.TypeAliasDeclaration;
type Member = ts.ClassElement | ts.TypeElement | ts.ParameterDeclaration;

const directory = process.argv[2] ?? "";
const files = new Map<string, ts.SourceFile>();

function parse(specifier: string): ts.SourceFile {
  const path = join(directory, specifier.replace(/\.js$/, ".ts"));
  const file = files.get(path) ?? ts.createSourceFile(path, readFileSync(path, "utf8"), ts.ScriptTarget.Latest, true);
  files.set(path, file);
  return file;
}

/** Returns the declaration of a name that a file declares, imports or exports, unless it is not the package's. */
function resolve(file: ts.SourceFile, name: string): Declaration | undefined {
  for (const statement of file.statements) {
    if (isDeclaration(statement) && statement.name?.text === name) return statement;
    if (!ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement)) continue;
    const from = statement.moduleSpecifier?.getText().slice(1, -1) ?? "";
    if (from.startsWith("./") && namesIn(statement).includes(name)) return resolve(parse(from), name);
  }
  return undefined;
}

function isDeclaration(node: ts.Node): node is Declaration {
  return ts.isFunctionDeclaration(node) || ts.isTypeAliasDeclaration(node) || hasMembers(node);
}

function hasMembers(node: ts.Node): node is ts.ClassDeclaration | ts.InterfaceDeclaration {
  return ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node);
}

/** Lists the names in a node, apart from those in bodies, parameter names and default values. */
function namesIn(node: ts.Node): string[] {
  if (ts.isIdentifier(node)) return [node.text];
  if (ts.isBlock(node)) return [];
  if (ts.isParameter(node) || ts.isPropertyDeclaration(node) || ts.isPropertySignature(node)) {
    return node.type ? namesIn(node.type) : [];
  }
  const names: string[] = [];
  node.forEachChild((child) => void names.push(...namesIn(child)));
  return names;
}

/** Returns the package's types that the public parts of a node name. */
function typesIn(node: ts.Node): Declaration[] {
  const parts: readonly ts.Node[] = hasMembers(node) ? [...(node.heritageClauses ?? []), ...membersOf(node)] : [node];
  const found = parts.flatMap(namesIn).flatMap((name) => resolve(node.getSourceFile(), name) ?? []);
  return [...new Set(found)].filter((type) => type !== node && !ts.isFunctionDeclaration(type));
}

/** Lists the public members. Programs call no constructor, but its parameters can declare fields. */
function membersOf(node: ts.ClassDeclaration | ts.InterfaceDeclaration): Member[] {
  const members: Member[] = [];
  for (const member of node.members) {
    if (!ts.isConstructorDeclaration(member)) members.push(member);
    else members.push(...member.parameters.filter((parameter) => ts.isParameterPropertyDeclaration(parameter, member)));
  }
  const hidden = /^((private|protected|override) |(readonly |async |get )?\*?#)/;
  return members.filter((member) => !hidden.test(member.getText()));
}

function isMethod(member: Member): boolean {
  return (ts.isMethodDeclaration(member) || ts.isMethodSignature(member)) && ts.isIdentifier(member.name);
}

function* describe(node: Declaration): Generator<string> {
  yield `## ${nameOf(node)}`;
  const members = hasMembers(node) ? membersOf(node) : [];
  const methods = members.filter(isMethod);
  const fields = members.filter((member) => !isMethod(member));
  yield code(hasMembers(node) ? declare(node, fields) : sign(node));
  yield docOf(node);
  const parts: readonly ts.Node[] = hasMembers(node) ? [...(node.heritageClauses ?? []), ...fields] : [node];
  yield seeAlso(parts);
  const heading = (method: Member) => `${nameOf(node)}.${nameOf(method)}`;
  if (methods.length > 5) yield linkAll(methods.map(heading));
  for (const method of methods) {
    if (!docOf(method)) throw new Error(`${heading(method)} is public: give it a comment`);
    yield* [`### ${heading(method)}`, code(sign(method)), docOf(method), seeAlso([method])];
  }
}

function declare(node: ts.ClassDeclaration | ts.InterfaceDeclaration, fields: Member[]): string {
  const bases = node.heritageClauses?.map((clause) => clause.getText()) ?? [];
  const head = [ts.isClassDeclaration(node) ? "class" : "interface", nameOf(node), ...bases].join(" ");
  const lines = fields.flatMap((field) => {
    const comment = docOf(field).split("\n").filter(Boolean);
    return [...comment.map((line) => `  // ${line}\n`), `  ${sign(field)};\n`];
  });
  return fields.length > 0 ? `${head} {\n${lines.join("")}}` : head;
}

/** Returns the source of a declaration without its body, at the left margin. */
function sign(node: Declaration | Member): string {
  const body = "body" in node ? (node.body as ts.Node | undefined) : undefined;
  const text = node.getSourceFile().text.slice(node.getStart(), body ? body.getFullStart() : node.getEnd());
  const flush = ts.isSourceFile(node.parent) ? text : text.replaceAll("\n  ", "\n");
  return flush.replace(/^export |;$/g, "").replace(/^async \*/, "");
}

function docOf(node: ts.Node): string {
  const before = node.getSourceFile().text.slice(node.getFullStart(), node.getStart());
  const comment = /\/\*\*(.*)\*\/\s*$/s.exec(before)?.[1] ?? "";
  return comment.replace(/^ *\* ?/gm, "").trim();
}

function nameOf(node: Declaration | Member): string {
  return node.name?.getText() ?? "";
}

function code(text: string): string {
  return `\`\`\`ts\n${text}\n\`\`\``;
}

function seeAlso(nodes: readonly ts.Node[]): string {
  const names = new Set(nodes.flatMap(typesIn).map(nameOf));
  names.delete("Bytes"); // nearly every call has it
  return names.size > 0 ? `See ${linkAll([...names]).replaceAll("\n", " ")}.` : "";
}

function linkAll(headings: string[]): string {
  const link = (heading: string) => `[\`${heading.split(".").at(-1)}\`](#${heading.toLowerCase().replace(".", "")})`;
  return headings.map(link).join(",\n");
}

/** Puts the classes with the calls first, and the errors last. */
function rank(node: Declaration): string {
  const name = nameOf(node);
  return first.includes(name) ? `0${first.indexOf(name)}` : `${name.endsWith("Error") ? 2 : 1}${name}`;
}

const index = parse("index.ts");
const shown = new Set(namesIn(index).flatMap((name) => resolve(index, name) ?? []));
for (const node of shown) for (const type of typesIn(node)) shown.add(type); // the loop visits these too
const sorted = [...shown].sort((a, b) => (rank(a) < rank(b) ? -1 : 1));
const blocks = [introduction, linkAll(sorted.map(nameOf)), ...sorted.flatMap((node) => [...describe(node)])];
console.log(blocks.filter(Boolean).join("\n\n"));
