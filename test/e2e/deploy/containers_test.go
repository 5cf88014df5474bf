//go:build e2e

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// docker is a script that calls podman, which has the same commands.
const docker = `#!/bin/bash
if [ "$1" = compose ]; then
	shift
	exec podman-compose "$@"
fi
exec podman --log-level fatal "$@"
`

// runtimeOfTest starts containers with the limits of this process, which may not be allowed to raise them.
const runtimeOfTest = `#!/bin/bash
previous=
for argument in "$@"; do
	case $previous in
	--bundle) sed -i 's/"rlimits":\[[^]]*\]/"rlimits":[]/' "$argument/config.json" ;;
	--process) sed -i 's/"rlimits":\[[^]]*\]/"rlimits":[]/' "$argument" ;;
	esac
	previous=$argument
done
exec /usr/sbin/runc "$@"
`

const engineConfig = `[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "/usr/local/sbin/runc"
`

// TestContainers runs the commands of docs/operate/containers.md on three machines, with their
// configuration from the same page.
func TestContainers(t *testing.T) {
	// Without aardvark-dns, the containers of compose.yaml cannot find each other.
	packages := packagesForMachines(t, "podman", "podman-compose", "runc", "iptables", "/usr/lib/podman/aardvark-dns")
	here, err := filepath.Abs("../../..")
	require.NoError(t, err)
	l := newLab(t, 3, packages, func(dir string) {
		require.NoError(t, os.Mkdir(dir+"/containers", 0o755))
		for _, name := range []string{"own/etc/shoal", "own/etc/containers"} {
			require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o755))
		}
		require.NoError(t, os.WriteFile(dir+"/own/etc/containers/containers.conf", []byte(engineConfig), 0o600))
		require.NoError(t, os.WriteFile(dir+"/own/usr/local/sbin/docker", []byte(docker), 0o755))
		require.NoError(t, os.WriteFile(dir+"/own/usr/local/sbin/runc", []byte(runtimeOfTest), 0o755))
	})
	var compose block
	for _, b := range append(blocks(t, "operate/install.md"), allBlocks(t, "operate/containers.md")...) {
		b.script = strings.Replace(b.script, "make package\n", "", 1) // it has already been built
		b.script = strings.Replace(b.script, "docker build", "docker build --format docker", 1)
		switch {
		case strings.Contains(b.script, "docker compose"):
			compose = b
		case b.containers, strings.Contains(b.script, "cat >/etc/shoal/"):
			b.script = "cd " + here + "\n" + b.script
			b.runOn(t, l.machines)
		}
	}
	m := l.machines[1]
	becomes(t, m, "docker exec shoal-scheduler /shoal ctl health", "3 stores up", "No action is needed")
	run(t, m, "docker exec shoal-scheduler /shoal ctl kv put key value")
	becomes(t, m, "curl -fsS http://10.0.0.2:8379/v1/keys/key", "value")
	run(t, m, "kill -9 $(docker inspect --format '{{.State.Pid}}' shoal-store)")
	becomes(t, m, "docker healthcheck run shoal-store && docker exec shoal-scheduler /shoal ctl kv get key", "value")
	run(t, m, "docker stop shoal-store shoal-scheduler && docker start shoal-scheduler shoal-store")
	becomes(t, m, "docker healthcheck run shoal-scheduler && docker exec shoal-scheduler /shoal ctl health", "3 stores up")

	run(t, l.machines[0], "cd "+here+"\n"+strings.Split(compose.script, "\n")[0])
	becomes(t, l.machines[0], "cd "+here+"\n"+strings.Split(compose.script, "\n")[1], "3 stores up")
}
