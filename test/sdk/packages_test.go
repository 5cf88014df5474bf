//go:build clients

package sdk

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestOwnSuites runs the tests in each package's own language, with TLS and enforced grants. The tests
// of a release use that release's packages, so they are programs that must keep working.
func TestOwnSuites(t *testing.T) {
	t.Parallel()
	all := releasedClients(t)
	all[feature.Version] = presentClients(t)
	for version, packages := range all {
		t.Run(version, func(t *testing.T) { runOwnSuites(t, packages) })
	}
}

func runOwnSuites(t *testing.T, packages clients) {
	t.Parallel()
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	issue := func(name string) rpc.Files {
		files, err := ca.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		return files
	}
	c := process.Setup{
		Schedulers: 1, Stores: 1, Members: issue("cluster"), Client: issue("ann"), StoreFlags: quickStores(t),
	}.Start(t, process.Binary(t))
	ctl := func(command string) string {
		return strings.TrimSpace(succeeds(t, c.Command(strings.Fields("ctl "+command)...)))
	}
	ctl("access grant ann admin")
	ctl("keyspace create python")
	ctl("keyspace create typescript")
	var granting sync.WaitGroup // each grant waits for the store
	for _, grant := range []string{
		"gateway admin", "writer write --keyspace python", "writer write --keyspace typescript",
		"reader read --keyspace python", "reader read --keyspace typescript",
	} {
		granting.Go(func() { assert.NoError(t, c.Command(strings.Fields("ctl access grant "+grant)...).Run(), grant) })
	}
	granting.Wait()
	ctl("access audit")
	ctl("access enforce")
	own, writer := issue("gateway"), issue("writer")
	expired, err := ca.IssueUntil(time.Now().Add(-time.Minute), "late")
	require.NoError(t, err)
	env := []string{
		"SHOAL_EXPIRED_CERT=" + expired.Cert, "SHOAL_EXPIRED_KEY=" + expired.Key,
		"SHOAL_TOKEN=" + ctl("access token create writer"), "SHOAL_READER=" + ctl("access token create reader"),
		"SHOAL_CA=" + writer.CA, "SHOAL_CERT=" + writer.Cert, "SHOAL_KEY=" + writer.Key,
		"SHOAL_TUPLES=" + inCheckout(t, "tuple/testdata/vectors.json"),
	}
	g := launchGateway(t, c, "--cacert", own.CA, "--cert", own.Cert, "--key", own.Key)
	env = append(env, "SHOAL_URL=https://"+g.addr) // the clients wait for it
	suites := map[string]*exec.Cmd{
		"python": packages.python(t, inCheckout(t, "test/sdk/testdata/suite.py"), packages.path("python/tests")),
	}
	files, _ := filepath.Glob(packages.path("typescript/dist/test/*.test.js"))
	require.NotEmpty(t, files)
	for _, file := range files {
		suites[filepath.Base(file)] = packages.node(t, filepath.Base(file))
	}
	for name, cmd := range suites {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd.Env = append(cmd.Environ(), env...)
			succeeds(t, cmd)
		})
	}
}

// blocks returns the contents of a page's fenced blocks of a kind.
func blocks(t *testing.T, page, kind string) (found []string) {
	text, err := os.ReadFile(inCheckout(t, page))
	require.NoError(t, err)
	for _, match := range regexp.MustCompile("(?ms)^```"+kind+"\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found, "%s has no %s", page, kind)
	return found
}

// TestTheGuides installs each package in an empty directory with the first commands of its guide. The guide's
// code is one program, and its blocks of text are the output.
func TestTheGuides(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	for _, guide := range []struct{ page, kind, file, run string }{
		{"docs/use/python.md", "python", "guide.py", ".venv/bin/python"},
		{"docs/use/typescript.md", "js", "guide.mjs", "node"},
	} {
		t.Run(guide.kind, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			install := blocks(t, guide.page, "sh")[0]
			require.Contains(t, install, feature.Version)
			shell(t, dir, strings.ReplaceAll(install, "../shoal/bin/package", inCheckout(t, "bin/sdk/package")))
			program := strings.ReplaceAll(strings.Join(blocks(t, guide.page, guide.kind), "\n"), "http://127.0.0.1:8379", g.url)
			require.NoError(t, os.WriteFile(filepath.Join(dir, guide.file), []byte(program), 0o600))
			require.Equal(t, strings.Join(blocks(t, guide.page, "text"), ""), shell(t, dir, guide.run+" "+guide.file))
		})
	}
}

// TestTheRecipesForLeases runs each Python program of the page in three processes at once.
func TestTheRecipesForLeases(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	recipes := blocks(t, "docs/use/leases.md", "python")
	require.Len(t, recipes, 2)
	runThrice := func(recipe string) string {
		var running sync.WaitGroup
		outputs := make([]string, 3)
		for i := range outputs {
			cmd := presentClients(t).python(t, "-c", strings.ReplaceAll(recipe, "http://127.0.0.1:8379", g.url))
			running.Go(func() {
				out, err := cmd.CombinedOutput()
				outputs[i] = string(out)
				assert.NoError(t, err, outputs[i])
			})
		}
		running.Wait()
		return strings.Join(outputs, "")
	}
	require.Contains(t, runThrice(recipes[0]), "step 9\n")
	require.Equal(t, "9\n", c.Run("ctl", "kv", "get", "election/steps"))

	c.Run("ctl", "kv", "put", "jobs/a", "send mail")
	c.Run("ctl", "kv", "put", "jobs/b", "send mail")
	c.Run("ctl", "kv", "put", "claims/jobs/a", "a worker that has died", "--ttl", "3s")
	finished := strings.Split(strings.TrimSpace(runThrice(recipes[1])), "\n")
	require.ElementsMatch(t, []string{"finished jobs/a", "finished jobs/b"}, finished)
}

// shell runs a script as a user does, outside of this checkout's Go workspace, and returns its output.
func shell(t *testing.T, dir, script string) string {
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "npm_config_prefer_offline=true", "npm_config_audit=false", "PIP_COMPILE=false", "GOWORK=off")
	return succeeds(t, cmd)
}

// firstProgram matches a client's section of a page: the name of a file, the program, the commands that
// install the client, the command that runs the program, and its output.
var firstProgram = regexp.MustCompile(
	"(?s)as `(main\\.\\w+)`:\n\n```\\w+\n(.*?)```\n\n```sh\\w*\n(.*?)```\n\n```\\w+\n\\$ (.*?)\n(.*?)```")

// TestTheReadme installs each client from a clone.
func TestTheReadme(t *testing.T) { runFirstPrograms(t, "README.md") }

// TestTheInstallation installs each client as the guide to three machines does.
func TestTheInstallation(t *testing.T) { runFirstPrograms(t, "docs/operate/install.md") }

// runFirstPrograms installs each client of a page in a directory beside the clone, and runs its program.
func runFirstPrograms(t *testing.T, page string) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	succeeds(t, c.Command("ctl", "kv", "put", "hello", "world", "--txn"))
	text, err := os.ReadFile(inCheckout(t, page))
	require.NoError(t, err)
	local := strings.NewReplacer("shoal/bin/package", "shoal/bin/sdk/package",
		// sdk/check.sh has run these commands, and the other tests are using their results.
		"(cd ../shoal/sdk/typescript && npm ci && npm run build)", "").Replace(string(text))
	local = regexp.MustCompile(`http://[\d.]+:8379`).ReplaceAllLiteralString(local, g.url)
	local = regexp.MustCompile(`[\d.]+:2379\b`).ReplaceAllLiteralString(local, c.PD())
	clients := firstProgram.FindAllStringSubmatch(local, -1)
	require.Len(t, clients, 3)
	for _, client := range clients {
		file, program, install, run, output := client[1], client[2], client[3], client[4], client[5]
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			parent := t.TempDir()
			dir := filepath.Join(parent, "try")
			require.NoError(t, os.Symlink(inCheckout(t, "."), filepath.Join(parent, "shoal")))
			require.NoError(t, os.Mkdir(dir, 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(program), 0o600))
			shell(t, dir, install)
			require.Equal(t, output, shell(t, dir, run))
			if file == "main.mjs" {
				checkNodeProject(t, dir)
			}
		})
	}
}

// checkNodeProject requires that a project keeps its copy of the package, and finds its types as CommonJS.
func checkNodeProject(t *testing.T, dir string) {
	shell(t, dir, `npm install; test ! -L node_modules/shoal-kv
		echo 'import { connect } from "shoal-kv"; void connect("").close();' >service.ts
		../shoal/sdk/typescript/node_modules/.bin/tsc --strict --noEmit --skipLibCheck --target es2022 --lib es2022 \
			--module commonjs service.ts`)
}
