// Prints what would break a program that moves from one version of the package to another.
//
// Usage: node compat.js OLD NEW, where both are the path of an index.ts. scripts/sdk-compat runs it.
//
// The compiler's own assignability is not enough. It accepts a removed option and a narrowed parameter of
// a method, and it refuses any two classes with private fields.

import ts from "@typescript/typescript6";

/** Whether programs pass a value to the package, or get it from there. */
type Flow = "in" | "out";

const entries = process.argv.slice(2);
const program = ts.createProgram(entries, {
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.NodeNext,
  lib: ["lib.es2022.d.ts"],
  types: ["node"],
  strict: true,
});
const checker = program.getTypeChecker();
/** The comparisons under way, which end the recursion of types that contain themselves. */
const active: { old: ts.Type; current: ts.Type; flow: Flow }[] = [];

/** Types are compared where functions and classes use them, because only that shows their flow. */
function* comparePackages(old: Map<string, ts.Type | undefined>, current: typeof old): Generator<string> {
  for (const [name, before] of old) {
    const after = current.get(name);
    if (!current.has(name) || (before && !after)) yield `${name}: removed`;
    if (before && after) yield* compare(name, before, after, "out");
  }
}

/** Maps each exported name to the type of its value, or to undefined if it names only a type. */
function exportsOf(entry = ""): Map<string, ts.Type | undefined> {
  const file = program.getSourceFile(entry);
  const module = file && checker.getSymbolAtLocation(file);
  if (!module) throw new Error(`"${entry}" is no module: give the paths of two index.ts`);
  const exported = new Map<string, ts.Type | undefined>();
  for (const symbol of checker.getExportsOfModule(module)) {
    const value = checker.getPropertyOfType(checker.getTypeOfSymbol(module), symbol.name);
    exported.set(symbol.name, value && checker.getTypeOfSymbol(value));
  }
  return exported;
}

/** An input may gain alternatives, and an output may lose some. */
function* compare(path: string, old: ts.Type, current: ts.Type, flow: Flow): Generator<string> {
  const [sources, targets] = flow === "in" ? [old, current] : [current, old];
  for (const source of alternativesOf(sources)) {
    const attempts = alternativesOf(targets)
      .map((target) =>
        flow === "in" ? compareOne(path, source, target, flow) : compareOne(path, target, source, flow),
      )
      .filter((breaks) => breaks !== undefined);
    const closest = attempts.sort((a, b) => a.length - b.length)[0];
    yield* closest ?? [`${path}: ${flow === "in" ? "does not accept" : "may be"} ${checker.typeToString(source)}`];
  }
}

/** Compares two types that are no unions. It returns undefined if they have nothing in common. */
function compareOne(path: string, old: ts.Type, current: ts.Type, flow: Flow): string[] | undefined {
  if (old === current || (old.flags & current.flags & ts.TypeFlags.TypeParameter) !== 0) return [];
  if (active.some((a) => a.old === old && a.current === current && a.flow === flow)) return [];
  if (isOwnObject(old) && isOwnObject(current)) {
    active.push({ old, current, flow });
    const breaks = [...compareProperties(path, old, current, flow), ...compareCalls(path, old, current, flow)];
    active.pop();
    const lostBases = basesOf(old).filter((base) => !basesOf(current).includes(base));
    return [...breaks, ...lostBases.map((base) => `${path}: is no ${base}`)];
  }
  if (isReference(old) && isReference(current) && old.target === current.target) {
    const after = checker.getTypeArguments(current);
    return checker.getTypeArguments(old).flatMap((before, i) => [...compare(path, before, after[i] ?? before, flow)]);
  }
  const fits = flow === "in" ? checker.isTypeAssignableTo(old, current) : checker.isTypeAssignableTo(current, old);
  return fits ? [] : undefined;
}

function* compareProperties(path: string, old: ts.Type, current: ts.Type, flow: Flow): Generator<string> {
  const before = propertiesOf(old);
  const after = propertiesOf(current);
  for (const [name, was] of before) {
    const property = after.get(name);
    if (!property) yield `${path}.${name}: removed`;
    else yield* compare(`${path}.${name}`, checker.getTypeOfSymbol(was), checker.getTypeOfSymbol(property), flow);
  }
  if (flow === "out") return;
  for (const [name, property] of after) {
    if (!before.has(name) && !(property.flags & ts.SymbolFlags.Optional)) yield `${path}.${name}: became required`;
  }
}

function* compareCalls(path: string, old: ts.Type, current: ts.Type, flow: Flow): Generator<string> {
  for (const kind of [ts.SignatureKind.Call, ts.SignatureKind.Construct]) {
    for (const before of checker.getSignaturesOfType(old, kind)) {
      const overloads = checker.getSignaturesOfType(current, kind);
      const attempts = overloads.map((after) => [...compareSignatures(path, before, after, flow)]);
      yield* attempts.sort((a, b) => a.length - b.length)[0] ?? [`${path}: cannot be called`];
    }
  }
}

function* compareSignatures(path: string, old: ts.Signature, current: ts.Signature, flow: Flow): Generator<string> {
  const opposite = flow === "in" ? "out" : "in";
  for (const [i, { name }] of old.parameters.entries()) {
    const before = old.getTypeParameterAtPosition(i);
    if (i >= current.parameters.length) yield `${path}(${name}): removed`;
    else yield* compare(`${path}(${name})`, before, current.getTypeParameterAtPosition(i), opposite);
  }
  for (const added of current.parameters.slice(old.parameters.length)) {
    const declaration = added.valueDeclaration as ts.ParameterDeclaration;
    const optional = checker.isOptionalParameter(declaration) || declaration.dotDotDotToken;
    if (flow === "out" && !optional) yield `${path}(${added.name}): became required`;
  }
  yield* compare(`${path}()`, old.getReturnType(), current.getReturnType(), flow);
}

function alternativesOf(type: ts.Type): ts.Type[] {
  return type.isUnion() ? type.types : [type];
}

function propertiesOf(type: ts.Type): Map<string, ts.Symbol> {
  const visible = type.getProperties().filter(({ name }) => !name.startsWith("#") && name !== "prototype");
  return new Map(visible.map((property) => [checker.symbolToString(property), property]));
}

/** Lists the classes that instanceof accepts besides the type's own. */
function basesOf(type: ts.Type): string[] {
  return type.isClass() ? checker.getBaseTypes(type).flatMap((base) => [base.symbol.name, ...basesOf(base)]) : [];
}

/** Reports whether the package declares a type, or composes it as with & and Omit. */
function isOwnObject(type: ts.Type): boolean {
  if (type.isIntersection() || hasObjectFlag(type, ts.ObjectFlags.Mapped)) return true;
  const file = type.getSymbol()?.declarations?.[0]?.getSourceFile();
  return (type.flags & ts.TypeFlags.Object) !== 0 && file?.isDeclarationFile === false;
}

function isReference(type: ts.Type): type is ts.TypeReference {
  return hasObjectFlag(type, ts.ObjectFlags.Reference);
}

function hasObjectFlag(type: ts.Type, flag: ts.ObjectFlags): boolean {
  return (type.flags & ts.TypeFlags.Object) !== 0 && ((type as ts.ObjectType).objectFlags & flag) !== 0;
}

for (const line of new Set(comparePackages(exportsOf(entries[0]), exportsOf(entries[1])))) console.log(line);
