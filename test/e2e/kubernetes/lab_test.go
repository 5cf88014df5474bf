//go:build e2e && linux

package kubernetes

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// sandbox is a thread with its own network, mounts and host name. The processes that it starts inherit them.
// When it is closed, the thread ends, and the namespaces end with their last process.
type sandbox struct {
	calls chan func()
	id    int
}

func newSandbox(t *testing.T) *sandbox {
	s := &sandbox{calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine gets this thread
		for call := range s.calls {
			call()
		}
	}()
	require.NoError(t, s.do(func() error {
		s.id = unix.Gettid()
		if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS); err != nil {
			return err
		}
		return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	}))
	return s
}

// The main thread cannot end, so it must not become a sandbox.
func init() { runtime.LockOSThread() }

func (s *sandbox) do(call func() error) error {
	done := make(chan error)
	s.calls <- func() { done <- call() }
	return <-done
}

// ip configures the sandbox's network, never that of this machine.
func (s *sandbox) ip(t *testing.T, format string, args ...any) {
	cmd := exec.Command("ip", strings.Fields(fmt.Sprintf(format, args...))...)
	cmd.Stderr = os.Stderr
	require.NoError(t, s.do(cmd.Run), cmd.Args)
}

// lab stands in for a Kubernetes cluster: a bridge, a hosts file for the services' names, and directories for
// volumes, secrets and configuration maps.
type lab struct {
	t       *testing.T
	dir     string
	bin     string
	objects []object
	secrets map[string]map[string]string
	bridge  *sandbox
	last    int               // the last byte of the newest address; no address is used twice
	hosts   map[string]string // the lines of the hosts file, by pod
}

func newLab(t *testing.T) *lab {
	if os.Geteuid() != 0 {
		t.Skip("pods that are network namespaces need root")
	}
	dir, bucket := workplace(t), map[string]string{"URL": "/tmp/backups"}
	l := &lab{
		t: t, dir: dir, bin: process.Binary(t), objects: render(t, dir), bridge: newSandbox(t),
		secrets: map[string]map[string]string{"shoal-backup": bucket, "shoal-standby": bucket}, hosts: map[string]string{},
	}
	t.Cleanup(func() { close(l.bridge.calls) })
	l.bridge.ip(t, "link add bridge up type bridge")
	for _, name := range []string{"member", "admin"} {
		secret := map[string]string{}
		for key, file := range map[string]string{"ca.crt": "ca.crt", "tls.crt": name + ".crt", "tls.key": name + ".key"} {
			text, err := os.ReadFile(filepath.Join(l.dir, file))
			require.NoError(t, err)
			secret[key] = string(text)
		}
		l.secrets["shoal-"+name] = secret
	}
	return l
}

func (l *lab) find(name string, kinds ...string) object {
	i := slices.IndexFunc(l.objects, func(o object) bool {
		return o.Metadata.Name == name && slices.Contains(kinds, o.Kind)
	})
	require.NotEqual(l.t, -1, i, "the manifests have no %s %s", kinds[0], name)
	return l.objects[i]
}

// connect gives a pod a new address, and the names that a headless service and the search path give it.
func (l *lab) connect(s *sandbox, name, service string) {
	l.last++
	l.bridge.ip(l.t, "link add pod%d up master bridge type veth peer name eth0 netns %d", l.last, s.id)
	s.ip(l.t, "link set lo up")
	s.ip(l.t, "address add 10.244.0.%d/24 dev eth0", l.last)
	s.ip(l.t, "link set eth0 up")
	l.hosts[name] = fmt.Sprintf("10.244.0.%d %s", l.last, name)
	if service != "" {
		l.find(service, "Service")
		l.hosts[name] += fmt.Sprintf(" %[1]s.%[2]s %[1]s.%[2]s.shoal.svc", name, service)
	}
	text := "127.0.0.1 localhost\n" + strings.Join(slices.Sorted(maps.Values(l.hosts)), "\n") + "\n"
	require.NoError(l.t, os.WriteFile(filepath.Join(l.dir, "hosts"), []byte(text), 0o644))
}
