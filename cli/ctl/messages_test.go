package ctl

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/rawkv"
)

func TestTheMeaningsOfTheFlagKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.key")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for line, want := range map[string]struct{ keyFile, keys string }{
		"--cert c --key FILE":           {"FILE", "[]"},
		"--cert c --key FILE --at a":    {"FILE", "[a]"},
		"--cert c --key a --key FILE":   {"FILE", "[a]"},
		"--cert c --key FILE --at FILE": {"FILE", "[FILE]"},
		"--cert c --key a":              {"of the environment", "[a]"},
		"--key FILE":                    {"of the environment", "[FILE]"},
		"--key a --key b":               {"of the environment", "[a b]"},
	} {
		var o options
		var at keysFlag
		cmd := new(cobra.Command)
		o.files.Key = "of the environment"
		cmd.Flags().StringVar(&o.files.Cert, "cert", "", "")
		at.add(cmd, "", true)
		require.NoError(t, cmd.ParseFlags(strings.Fields(strings.ReplaceAll(line, "FILE", file))))
		keys, err := at.parse(cmd, &o, &forms{in: form.KeyForm(form.Text)})
		require.NoError(t, err)
		require.Equal(t, want.keyFile, strings.ReplaceAll(o.files.Key, file, "FILE"), line)
		require.Equal(t, want.keys, strings.ReplaceAll(fmt.Sprintf("%s", keys), file, "FILE"), line)
	}
}

func TestOnlyAMissingKeyEndsALookupWithOne(t *testing.T) {
	missing, down := (&kv{options: &options{}}).missing([]byte("k")), errors.New("the scheduler cannot be reached")
	for verb, want := range map[string][2]int{"get": {1, 2}, "ttl": {1, 2}, "put": {1, 1}} {
		cmd, _, err := Command().Find([]string{"kv", verb})
		require.NoError(t, err)
		require.Equal(t, want, [2]int{ExitStatus(cmd, missing), ExitStatus(cmd, down)}, verb)
	}
}

func TestErrorsOmitTheWordsOfLibraries(t *testing.T) {
	const late = "context deadline exceeded: [127.0.0.1:20160](1) rpc error: code = DeadlineExceeded desc = " +
		"context deadline exceeded"
	for text, want := range map[string]string{
		"no answer: " + late + " while waiting for connections to become ready":           "no answer",
		"no answer: " + late + "; the write may have happened or not":                     "no answer; the write may have happened or not",
		"no answer: context deadline exceeded: stopped after 2 rows: epoch_not_match:<> ": "no answer: stopped after 2 rows",
		"no store answers: region unavailable":                                            "no store answers",
		`tikv aborts txn: keyspace "shop" is disabled`:                                    `keyspace "shop" is disabled`,
		`cannot connect: Load keyspace no failed: type:ENTRY_NOT_FOUND message:"keyspace does not exist" `: "cannot connect: " +
			"keyspace does not exist",
		"context deadline exceeded": "context deadline exceeded",
		"key 'a: : b' is locked":    "key 'a: : b' is locked",

		`message:"permission denied" raft_entry_too_large:<> `: "permission denied",
	} {
		require.EqualError(t, plainError{errors.New(text)}, want)
	}
	o := &options{}
	require.ErrorIs(t, o.explain(t.Context(), context.DeadlineExceeded), context.DeadlineExceeded)
	require.NotContains(t, o.explain(t.Context(), context.DeadlineExceeded).Error(), "deadline")
	require.Equal(t, 1, strings.Count(o.explain(t.Context(), rawkv.ErrNoTTL).Error(), "enable-ttl"))
	require.ErrorContains(t, o.explain(t.Context(), errors.New(rawkv.ErrNoTTL.Error()+"; 9 rows are written")), "9 rows")
	o.verbose = true
	require.ErrorContains(t, o.explain(t.Context(), context.DeadlineExceeded), "context deadline exceeded")
}
