package shoaltest_test

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// recipe: library/shoaltest.md

func TestSurvivesAStore(t *testing.T) {
	cluster := shoaltest.Start(t, shoaltest.Stores(3))
	db, err := shoal.Open(t.Context(), []string{cluster.PD()}, shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Put(t.Context(), []byte("hello"), []byte("world")))

	cluster.StopStore(0)
	value, err := db.Get(t.Context(), []byte("hello"))
	require.NoError(t, err)
	require.Equal(t, "world", string(value))
}

// end of recipe

// recipe: use/raw.md

// claim reports whether owner holds the key. The first caller wins.
func claim(ctx context.Context, client *rawkv.Client, key, owner []byte) (bool, error) {
	previous, swapped, err := client.CompareAndSwap(ctx, key, nil, owner)
	return swapped || bytes.Equal(previous, owner), err
}

// end of recipe

// The first owner wins, also if it repeats its swap as the client does after a lost answer.
func TestClaim(t *testing.T) {
	client := connect(t, shoaltest.Start(t, shoaltest.Stores(1)))
	client.SetAtomicForCAS(true)
	for _, owner := range []string{"ann", "bob", "ann"} {
		won, err := claim(t.Context(), client, []byte("job"), []byte(owner))
		require.NoError(t, err)
		require.Equal(t, owner == "ann", won, owner)
	}
}

// The recipes that the tests of this file run are those of the pages.
func TestRecipesAreAsPrinted(t *testing.T) {
	source, err := os.ReadFile("recipes_test.go")
	require.NoError(t, err)
	sharing, err := os.ReadFile("sharing/sharing_test.go")
	require.NoError(t, err)
	recipes := strings.Split(string(source)+string(sharing), "\n// recipe: ")[1:]
	require.Len(t, recipes, 3)
	for _, recipe := range recipes {
		name, after, _ := strings.Cut(recipe, "\n\n")
		code, _, _ := strings.Cut(after, "\n\n// end of recipe")
		page, err := os.ReadFile("../docs/" + name)
		require.NoError(t, err)
		require.Contains(t, string(page), "```go\n"+code+"\n```")
	}
}
