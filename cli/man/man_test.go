package man

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func tree() *cobra.Command {
	root := &cobra.Command{Use: "tool", Short: "Do things"}
	root.PersistentFlags().String("where", "here", "the `place`")
	sub := &cobra.Command{
		Use: "run NAME", Short: "Run one", Long: "Run one.\n\n  as it stands\n\n  this too\n\n.dots begin a line; a\\b",
		Example: "  tool run a\n  tool run b",
		Run:     func(*cobra.Command, []string) {},
	}
	sub.Flags().IntP("times", "t", 3, "`number` of times, one | many")
	sub.Flags().Bool("quiet", false, "say nothing")
	root.AddCommand(sub, &cobra.Command{Use: "secret", Hidden: true, Run: sub.Run})
	return root
}

func TestManualPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man1")
	n, err := WriteMan(tree(), dir)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	text, err := os.ReadFile(filepath.Join(dir, "tool-run.1"))
	require.NoError(t, err)
	page := string(text)
	require.Contains(t, page, `.TH "TOOL\-RUN" 1`)
	require.Contains(t, page, "\n.SH NAME\ntool\\-run \\- Run one\n")
	require.Contains(t, page, "\n.nf\n  as it stands\n\n  this too\n.fi\n.PP\n\\&.dots begin a line; a\\eb\n")
	require.Contains(t, page, "\n.TP\n\\fB\\-t, \\-\\-times number\\fR\nnumber of times, one | many (default 3)\n")
	require.Contains(t, page, "\n.SH SEE ALSO\ntool(1)\n")
}
