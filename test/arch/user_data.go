package arch

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"github.com/shoal-kv/shoal/internal/userdata"
)

// A redacted log must not show users' keys or values. Both are byte slices, so this rule follows the types:
// bytes enter a message or a field of a log only as a userdata.Key or a userdata.Range. Any message may end
// up in a log, as the text of an error. The only exceptions are the texts of userdata.Released.

// loggingRooms have the code that runs in stores, schedulers, gateways and spools.
var loggingRooms = []string{
	"kv", "raft", "scheduler", "proto", "client/kvclient", "client/lease",
	"client/keyclient", "services/gateway", "services/sweeper", "spool", "watch",
}

// notUserData is the comment that excuses the bytes in its line, or in the line below.
const notUserData = "no user's data"

// IsLogged reports whether the messages of a package can reach a redacted log.
func IsLogged(path string) bool {
	return !strings.HasSuffix(path, "test") && slices.ContainsFunc(loggingRooms, func(room string) bool {
		return strings.HasPrefix(path+"/", Module+"/"+room+"/")
	})
}

// CheckUserData returns the calls that would show bytes in a redacted log.
func CheckUserData(p *Package) (bad []Violation) {
	for _, file := range p.Files {
		excused := map[int]bool{}
		for _, c := range file.Comments {
			if line := p.Fset.Position(c.End()).Line; strings.Contains(c.Text(), notUserData) {
				excused[line], excused[line+1] = true, true
			}
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || excused[p.Fset.Position(call.Pos()).Line] {
				return true
			}
			if leak := p.leak(call); leak != nil {
				bad = append(bad, Violation{p.at(leak), fmt.Sprintf(
					"a redacted log would show %s: pass a key as a userdata.Key, or comment %q",
					types.ExprString(leak), notUserData)})
			}
			return true
		})
	}
	return bad
}

// leak returns an argument of a call that a redacted log would show, or nil.
func (p *Package) leak(call *ast.CallExpr) ast.Expr {
	var name *ast.Ident
	switch fun := call.Fun.(type) {
	case *ast.SelectorExpr:
		name = fun.Sel
	case *ast.Ident:
		name = fun
	}
	fn, ok := p.Info.Uses[name].(*types.Func)
	if !ok || fn.Pkg() == nil {
		return nil
	}
	if fn.Pkg().Path() == "go.uber.org/zap" && fn.Signature().Recv() == nil && len(call.Args) == 2 {
		value := call.Args[1]
		if !p.hidden(value, "", "%v", "") || isKey(p.Info.TypeOf(value)) && fn.Name() != "Stringer" {
			return value
		}
		return nil
	}
	if takesMessage(fn) {
		if at := slices.IndexFunc(call.Args, p.isBytes); at >= 0 {
			return call.Args[at]
		}
	}
	// A function like Printf has a format, and then any number of values.
	params := fn.Signature().Params()
	at := params.Len() - 2
	if !fn.Signature().Variadic() || at < 0 || params.At(at).Name() != "format" || call.Ellipsis.IsValid() {
		return nil
	}
	if format := p.Info.Types[call.Args[at]].Value; format != nil {
		return p.leakInFormat(constant.StringVal(format), call.Args[at+1:])
	}
	return nil
}

// takesMessage reports whether a function makes an error or a line of a log from a text without a format.
func takesMessage(fn *types.Func) bool {
	return slices.Contains([]string{"errors", "github.com/pingcap/errors", "go.uber.org/zap"}, fn.Pkg().Path()) &&
		!strings.HasSuffix(fn.Name(), "f")
}

var formatVerb = regexp.MustCompile(`%[-+# 0-9.]*[a-zA-Z]`)

func isHex(verb string) bool { return strings.HasSuffix(strings.ToLower(verb), "x") }

func (p *Package) leakInFormat(format string, args []ast.Expr) ast.Expr {
	format = strings.ReplaceAll(format, "%%", "")
	verbs := formatVerb.FindAllStringIndex(format, len(args))
	fill := func(text string) string {
		return formatVerb.ReplaceAllStringFunc(text, func(verb string) string {
			if isHex(verb) {
				return "00"
			}
			return "word"
		})
	}
	for i, at := range verbs {
		if !p.hidden(args[i], fill(format[:at[0]]), format[at[0]:at[1]], fill(format[at[1]:])) {
			return args[i]
		}
	}
	return nil
}

// hidden reports whether a redacted log hides the bytes of a value that a verb writes between two texts.
func (p *Package) hidden(value ast.Expr, before, verb, after string) bool {
	t := p.Info.TypeOf(value)
	if p.isBytes(value) || isHex(verb) && types.Identical(t, types.Typ[types.String]) {
		shown := fmt.Sprintf(verb, []byte("xy")) // its hexadecimal digits could be a number, too
		return !strings.Contains(userdata.Released.ReplaceAllString(before+shown+after, ""), shown)
	}
	if strings.HasSuffix(verb, "T") {
		return true
	}
	// A message of protobuf quotes its bytes, and the log hides these. The methods of other types have
	// formats of their own, which this rule checks.
	return hasMethod(t, "String") || hasMethod(t, "Error") || hasMethod(t, "Format") || !hasBytes(t, map[types.Type]bool{})
}

// isBytes reports whether a value is a byte slice other than a userdata.Key, or a string that is directly
// made of one. A method String does not excuse a byte slice, because it may print the bare bytes.
func (p *Package) isBytes(value ast.Expr) bool {
	t := p.Info.TypeOf(value)
	if !types.Identical(t, types.Typ[types.String]) {
		return types.Identical(t.Underlying(), byteSlice) && !isKey(t)
	}
	switch e := value.(type) {
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (p.isBytes(e.X) || p.isBytes(e.Y))
	case *ast.CallExpr:
		return len(e.Args) == 1 && (p.isBytes(e.Args[0]) || p.Info.Types[e.Fun].IsType() && isKey(p.Info.TypeOf(e.Args[0])))
	}
	return false
}

func isKey(t types.Type) bool { return t.String() == Module+"/internal/userdata.Key" }

var byteSlice = types.NewSlice(types.Typ[types.Byte])

func hasMethod(t types.Type, name string) bool {
	found, _, _ := types.LookupFieldOrMethod(t, false, nil, name)
	_, ok := found.(*types.Func)
	return ok
}

// hasBytes reports whether a value can contain a byte slice, apart from the unknown fields of a message.
func hasBytes(t types.Type, seen map[types.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Struct:
		return slices.ContainsFunc(slices.Collect(u.Fields()), func(f *types.Var) bool {
			return f.Name() != "XXX_unrecognized" && hasBytes(f.Type(), seen)
		})
	case interface{ Elem() types.Type }:
		return types.Identical(t.Underlying(), byteSlice) || hasBytes(u.Elem(), seen)
	}
	return false
}
