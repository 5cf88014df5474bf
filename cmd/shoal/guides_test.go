//go:build e2e

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestTheReadmeAndTheGuides follows the README and then every guide for users on one playground, as a
// newcomer does. It fails if an earlier page leaves a cluster that refuses the commands of a later page.
func TestTheReadmeAndTheGuides(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("needs curl")
	}
	t.Setenv("TMPDIR", t.TempDir()) // for the socket, so that no other playground is found
	c := startCluster(t, filepath.Join(t.TempDir(), "cluster"),
		"--kv.config", sample(t, `raftstore.pd-store-heartbeat-tick-interval = "300ms"`))
	term := newTerminal(t, c)
	follow := func(page string) { t.Run(filepath.Base(page), func(t *testing.T) { term.follow(t, page) }) }

	require.Contains(t, c.waitFor(`try  .*\n`)[0], " kv put hello world\n", "the hint is the README's first command")
	follow("../../README.md")
	const guides = "../../docs/use/"
	follow(guides + "getting-started.md")
	// That page kills a store, and tells its reader to start it again.
	again := c.waitFor(`start it again with: [^\n]* (store --[^\n]+)\n`)[1]
	process.Start(t, filepath.Join(t.TempDir(), "store.log"), os.Args[0], strings.Fields(again)...)

	pages, err := filepath.Glob(guides + "*.md")
	require.NoError(t, err)
	// A bulk load adds a warning to later watches of the past. The other pages must work without keyspaces.
	last := []string{guides + "bulk-loads.md", guides + "keyspaces.md", guides + "raw.md"}
	pages = slices.DeleteFunc(pages, func(page string) bool {
		return page == guides+"getting-started.md" || slices.Contains(last, page)
	})
	for _, page := range slices.Concat(pages, last) {
		follow(page)
	}
}

// terminal types the commands of pages.
type terminal struct {
	dir string
	// prelude runs before each command. It has the variables that earlier commands have set.
	prelude string
	// actual maps the addresses, timestamps and IDs that the pages print to those of this cluster.
	actual map[string]string
}

// newTerminal puts shoal on the path, and starts the spool that one of the guides needs.
func newTerminal(t *testing.T, c *cluster) *terminal {
	dir, spool := t.TempDir(), process.FreeAddresses(t, 1)[0]
	self, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(self, filepath.Join(dir, "shoal")))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv(asShoal, "1")
	t.Setenv("SHOAL_PD", c.pd)
	t.Setenv("CGO_ENABLED", "0") // as for the binary, or `go run` compiles all dependencies again
	process.Start(t, filepath.Join(dir, "spool.log"), self, "spool", "--addr", spool, "--data-dir", t.TempDir())
	module, err := os.Getwd()
	require.NoError(t, err)
	return &terminal{
		dir: dir,
		// Programs are built in this module, which has their dependencies. A terminal hides curl's progress.
		prelude: fmt.Sprintf(`go() { command go -C %q "$1" "$PWD/$2"; }; curl() { command curl -sS "$@"; }; `, module),
		actual: map[string]string{
			"127.0.0.1:2379": c.pd,
			"127.0.0.1:8379": c.waitFor(`curl http://(\S+)/v1/scan`)[1],
			"127.0.0.1:8186": spool,
		},
	}
}

var (
	programFile = regexp.MustCompile(`\w+\.go\b`)
	assignment  = regexp.MustCompile(`^\w+=\S+$`)
)

// follow runs the blocks of a page that are marked as console.
func (term *terminal) follow(t *testing.T, page string) {
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	for _, step := range transcript(string(text)) {
		command := term.localize(step.command)
		if assignment.MatchString(command) {
			term.prelude += command + "; "
			continue
		}
		if name := programFile.FindString(command); name != "" {
			require.NoError(t, os.WriteFile(filepath.Join(term.dir, name), []byte(term.localize(step.program)), 0o600))
		}
		printed, err := term.run(t, command, step)
		assert.Equal(t, strings.HasPrefix(step.output, "Error: "), err != nil, "$ %s\n%s\n%v", command, printed, err)
		assert.True(t, step.matches(printed, term.actual), "$ %s\n%s\nThe page has:\n%s", command, printed, step.output)
	}
}

func (term *terminal) localize(text string) string {
	for printed, actual := range term.actual {
		text = strings.ReplaceAll(text, printed, actual)
	}
	return text
}

// run returns the output of a command. It ends an endless command as soon as the output is that of the page.
func (term *terminal) run(t *testing.T, command string, step transcriptStep) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := os.CreateTemp(term.dir, "output")
	require.NoError(t, err)
	defer func() { require.NoError(t, out.Close()) }()
	printed := func() string {
		text, err := os.ReadFile(out.Name())
		assert.NoError(t, err)
		return string(text)
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", term.prelude+command)
	cmd.Dir, cmd.Stdout, cmd.Stderr = term.dir, out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	require.NoError(t, cmd.Start())
	if !step.endless {
		err = cmd.Wait()
		return printed(), err
	}
	complete := func() bool { return step.matches(printed(), map[string]string{}) }
	assert.Eventually(t, complete, 4*time.Minute, 20*time.Millisecond) // `go run` compiles first
	cancel()
	_ = cmd.Wait() // it reports the signal
	return printed(), nil
}
