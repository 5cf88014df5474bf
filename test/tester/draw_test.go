package tester

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/tuple"
)

// drawnAs has, for each call and option of package shoal, what makes the Go client use it: a pattern in the
// JSON of a program, or for Options in that of a plan.
var drawnAs = map[string]string{
	"Open": `"client":"go"`, "DB.Close": `"close":`, "Options.Keyspace": `"keyspace":true`, "Options.TLS": `"tls":true`,
	"DB.Update": `"op":"update"`, "DB.View": `"op":"view"`, "At": `"from":"past"`, "Stale": `"from":"stale"`,
	"DB.Get": `"op":"get","steps"`, "DB.Put": `"op":"put","steps"`, "DB.Delete": `"op":"delete","steps"`,
	"DB.Scan": `"op":"view","steps":\[{"op":"scan"[^}]*}\],"mode":"alone"`,
	"DB.Page": `"op":"scan"[^}]*"limit":\d*[13579]\b[^}]*}\],"mode":"alone"`, "Tx.Page": `"op":"scan"[^}]*"peek"`,
	"DB.Watch": `"op":"watch"`, "Timestamp.Time": `"op":"watch"`, "Tx.Timestamp": `"op":"get","keys"`,
	"Tx.Get": `"op":"get","keys"`, "Tx.GetMany": `"op":"get-many"`, "Tx.Put": `"op":"put","keys"`,
	"Tx.Delete": `"op":"delete","keys"`, "Tx.Add": `"op":"add"`, "Tx.Fence": `"op":"fence"`, "Tx.Scan": `"op":"scan"`,
	"Prefix": `"prefix":true`, "Reverse": `"reverse":true`, "Limit": `"limit":`,
	"WithTTL": `"size":\d+,"time":`, "WithLease": `"leased":true`,
	"DB.NewLease": `"op":"lease"`, "Lease.ID": `"op":"lease"`, "Lease.Revoke": `"op":"lease"`,
	"Lease.Done": `"op":"lease"`, "Lease.Err": `"op":"lease"`, "Lease.Lock": `"op":"lock"}`,
	"Lease.TryLock": `"mode":"try"`, "Lock.Token": `"op":"lock"`, "Lock.Unlock": `"op":"lock"`,
	"Lock.Done": `"op":"lock"`, "Lock.Err": `"op":"lock"`, "Options.TLSConfig": `"tls":true`, "Hold": `"hold":true`,
	"DB.DeleteRange": `"op":"delete-range","steps"`, "Tx.DeleteRange": `"op":"update","steps":\[{"op":"delete-range"`,
	"Tx.GetEntry": `"op":"get"[^}]*"versions"`, "Tx.ScanEntries": `"op":"scan"[^}]*"versions"`, "KeysOnly": `"keys_only"`,
	"Tx.Snapshot": `"peek"`, "Tx.Max": `"op":"max"`, "Tx.Min": `"op":"min"`, "DB.AddWithTTL": `"op":"add","steps"`,
	"Tx.Attempt": `"op":"update"`, "Tx.OnCommit": `"op":"update"`, "DB.OnAttempt": `"op":"update"`,
	"DB.Now": `"op":"watch"`, "TimestampAt": `"op":"watch"`,
	"Named": `"consumer":true`, "HoldFor": `"consumer":true`, "OldValues": `"consumer":true`, "Tx.Ack": `"consumer":true`,
	"DB.Ack": `"consumer":true`, "DB.DeleteConsumer": `"consumer":true`, "WithTag": `"client":"go"`,
}

// A new call or option of package shoal needs a Call or a Step, a line in client_go.go, and one in drawnAs.
func TestEachCallOfPackageShoalIsDrawn(t *testing.T) {
	var drawn bytes.Buffer
	for seed := range uint64(300) {
		p := Draw(seed)
		require.NoError(t, json.NewEncoder(&drawn).Encode(p.Cluster))
		for _, program := range p.Programs {
			if program.Client == goClient {
				require.NoError(t, json.NewEncoder(&drawn).Encode(program))
			}
		}
	}
	used := map[string]bool{}
	for _, file := range []string{"client_go.go", "consumer.go"} {
		for n := range ast.Preorder(parse(t, file)) {
			if s, ok := n.(*ast.SelectorExpr); ok {
				used[s.Sel.Name] = true
			}
		}
	}
	calls := exportedCalls(t)
	require.Len(t, calls, len(drawnAs), "drawnAs must name exactly %v", calls)
	for _, name := range calls {
		require.Contains(t, drawnAs, name, "the generator cannot draw it")
		require.True(t, used[name[strings.IndexByte(name, '.')+1:]], "client_go.go does not use %s", name)
		require.True(t, regexp.MustCompile(drawnAs[name]).Match(drawn.Bytes()), "no seed draws %s", name)
	}
}

func TestTuplesAreDrawnWithAllTypesAndWithTheirRanges(t *testing.T) {
	types, ranged := map[string]bool{}, map[string]bool{}
	table := tuple.Range(tupleTable)
	for seed := range uint64(200) {
		p := Draw(seed)
		p.eachCall(func(c *Call) {
			for _, s := range c.Steps {
				if s.End == Key(table.End) {
					ranged[c.Op] = true
				}
				if s.Op != "put" || !(Span{Key(table.Start), Key(table.End)}).contains(s.Keys[0]) {
					continue
				}
				elements, err := tuple.Unpack([]byte(s.Keys[0]))
				require.NoError(t, err)
				for _, e := range elements {
					types[fmt.Sprintf("%T", e)] = true
				}
			}
		})
	}
	require.Len(t, types, 11, "all that Unpack returns")
	require.True(t, ranged["view"] && ranged["update"] && ranged["watch"], ranged)
}

func parse(t *testing.T, name string) *ast.File {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	return file
}

// exportedCalls returns the functions and methods of package shoal, apart from those of its errors, and the
// fields of its options.
func exportedCalls(t *testing.T) (calls []string) {
	names, err := filepath.Glob("../../*.go")
	require.NoError(t, err)
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		ast.Inspect(parse(t, name), func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if owner := receiverOf(n); n.Name.IsExported() && (owner == "" || ast.IsExported(owner) && owner != "Error.") {
					calls = append(calls, owner+n.Name.Name)
				}
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok && n.Name.IsExported() && strings.HasSuffix(n.Name.Name, "Options") {
					for _, field := range s.Fields.List {
						for _, id := range field.Names {
							calls = append(calls, n.Name.Name+"."+id.Name)
						}
					}
				}
			}
			return true
		})
	}
	return calls
}

func receiverOf(f *ast.FuncDecl) (name string) {
	if f.Recv != nil {
		ast.Inspect(f.Recv.List[0].Type, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && name == "" {
				name = id.Name + "."
			}
			return true
		})
	}
	return name
}

func TestAPlanIsPlainData(t *testing.T) {
	calm := 0
	for seed := range uint64(200) {
		p := Draw(seed)
		var read Plan
		require.NoError(t, json.Unmarshal(p.JSON(), &read))
		again := Draw(seed)
		require.Equal(t, p, again, "a seed has one plan")
		require.Equal(t, p, read, "seed %d", seed)
		if !p.has(outages...) && !p.has(moves...) {
			calm++
		}
	}
	require.InDelta(t, 200/3, calm, 20, "a third of the seeds has no faults")
}

func FuzzKeyText(f *testing.F) {
	f.Add([]byte("k\xff~~1"))
	f.Fuzz(func(t *testing.T, name []byte) {
		var read Key
		_ = read.UnmarshalText(name)
		key := Key(name)
		require.NoError(t, read.UnmarshalText([]byte(key.String())))
		require.Equal(t, key, read)
	})
}

// The failure here needs a function that gives up, and an addition.
func TestShrinkKeepsOnlyWhatFails(t *testing.T) {
	fails := func(p Plan) bool {
		return strings.Contains(string(p.JSON()), `"how":"error"`) && strings.Contains(string(p.JSON()), `"op":"add"`)
	}
	for seed := range uint64(15) {
		if p := Draw(seed, "huge", "lease"); fails(p) {
			small, calls := Shrink(p, time.Now().Add(time.Hour), fails), 0
			small.eachCall(func(c *Call) {
				calls++
				require.Len(t, c.Steps, 1)
			})
			require.True(t, fails(small))
			require.LessOrEqual(t, calls, 2)
			require.Equal(t, Shape{Stores: 1}, small.Cluster)
			require.Zero(t, len(small.Events)+len(small.Splits))
		}
	}
}
