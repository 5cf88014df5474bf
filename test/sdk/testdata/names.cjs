// Prints the exports of a package and their members: names.cjs COMPILER INDEX.D.TS.

const [compiler, index] = process.argv.slice(2);
const ts = require(compiler);
// Without the standard library, only the package's own members appear, and the program loads quickly.
const program = ts.createProgram([index], { module: ts.ModuleKind.NodeNext, noLib: true, types: [] });
const checker = program.getTypeChecker();

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(index)))) {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  console.log("typescript", exported.name);
  for (const member of checker.getDeclaredTypeOfSymbol(symbol).getProperties()) {
    if (member.name.startsWith("#")) continue;
    console.log("typescript", `${exported.name}.${member.name}`);
    if (member.flags & ts.SymbolFlags.Optional) console.log("typescript", `${exported.name}.${member.name} is optional`);
  }
}
