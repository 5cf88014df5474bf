package main

import (
	"flag"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/httpcmd"
	"github.com/shoal-kv/shoal/cli/schedulercmd"
	"github.com/shoal-kv/shoal/cli/spoolcmd"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/tools/docgen"
)

// `make docs` sets it.
var rewrite = flag.Bool("rewrite", false, "write the reference pages in docs/")

// TestReferenceIsCurrent compares the pages in docs/ with newly generated ones.
func TestReferenceIsCurrent(t *testing.T) {
	t.Setenv("SHOAL_PD", "") // would change a default on the page
	comments, err := docgen.ReadComments("../../kv/config", "../../log", "../../internal/encryption",
		"../../cli/schedulercmd", "../../cli/spoolcmd", "../../cli/httpcmd", "../../cli/daemon")
	require.NoError(t, err)
	configuration, err := docgen.Configuration(config.Default(), schedulercmd.DefaultConfig(), spoolcmd.DefaultConfig(),
		httpcmd.DefaultConfig(), comments)
	require.NoError(t, err)
	for name, want := range map[string]string{
		"../../docs/reference/commands.md": docgen.Commands(command()), "../../docs/reference/configuration.md": configuration,
	} {
		if *rewrite {
			require.NoError(t, os.WriteFile(name, []byte(want), 0o644))
		}
		have, err := os.ReadFile(name)
		require.NoError(t, err, "`make docs` writes it")
		require.Equal(t, want, string(have), "%s is not what the code says any more: `make docs` writes it again", name)
	}
}
