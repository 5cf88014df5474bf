// Package version (internal) describes the build of this binary. The Makefile sets the values at link time.
// After `go install` or `go build` they come from what the go command has recorded, or else are "unknown".
package version

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"runtime/debug"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/proto/feature"
)

// Release is the version of Shoal; edition is a value that TiKV's tools expect.
const (
	Release = feature.Version
	edition = "Community"
)

const unknown = "unknown"

// Set by the linker: see LDFLAGS in the Makefile.
var gitHash, gitBranch, buildTime string

// recorded returns the commit and its time, as far as the go command has recorded them in this binary.
var recorded = sync.OnceValues(func() (commit, at string) {
	if info, ok := debug.ReadBuildInfo(); ok {
		return commitOf(info)
	}
	return "", ""
})

// pseudoVersion matches the time and the abbreviated hash in the version of a commit that has no tag.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+|$)`)

// commitOf returns the commit of a build and the commit's time. A build in a clone has both in its settings.
// A build from a module proxy has only the module's version: a pseudo-version, or a tag without a time.
func commitOf(info *debug.BuildInfo) (commit, at string) {
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if revision := settings["vcs.revision"]; revision != "" {
		return revision, reformat(time.RFC3339, settings["vcs.time"])
	}
	if parts := pseudoVersion.FindStringSubmatch(info.Main.Version); parts != nil {
		return parts[2], reformat("20060102150405", parts[1])
	}
	if info.Main.Version == "(devel)" {
		return "", ""
	}
	return info.Main.Version, ""
}

// reformat returns a time in the form that the Makefile uses, or an empty string if it is invalid.
func reformat(layout, value string) string {
	t, err := time.Parse(layout, value)
	if err != nil {
		return ""
	}
	return t.UTC().Format(time.DateTime)
}

// Hash returns the commit from which the binary was built, or its tag.
func Hash() string {
	commit, _ := recorded()
	return cmp.Or(gitHash, commit, unknown)
}

// Time returns the time when the binary was built, or else that of its commit.
func Time() string {
	_, at := recorded()
	return cmp.Or(buildTime, at, unknown)
}

// Print writes the version as a block of "Name: value" lines.
func Print(w io.Writer) {
	fmt.Fprintf(w, "Release Version:   %s\n", Release)
	fmt.Fprintf(w, "Edition:           %s\n", edition)
	fmt.Fprintf(w, "Git Commit Hash:   %s\n", Hash())
	fmt.Fprintf(w, "Git Commit Branch: %s\n", cmp.Or(gitBranch, unknown))
	fmt.Fprintf(w, "UTC Build Time:    %s\n", Time())
}

// Command returns `shoal version`.
func Command() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print what this binary was built from",
		Args:  cobra.NoArgs,
		Run:   func(cmd *cobra.Command, _ []string) { Print(cmd.OutOrStdout()) },
	}
}
