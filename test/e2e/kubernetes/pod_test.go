//go:build e2e && linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// patience limits each wait.
const patience = 4 * time.Minute

type reference struct{ Name, SecretName string }

// podSpec has the fields of a template that the lab obeys.
type podSpec struct {
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, RunAsGroup uint32 }
	Volumes                       []struct {
		Name              string
		ConfigMap, Secret *reference
	}
	Containers []struct {
		Args    []string
		EnvFrom []struct{ ConfigMapRef, SecretRef *reference }
		Env     []struct {
			Name      string
			ValueFrom struct{ FieldRef struct{ FieldPath string } }
		}
		VolumeMounts                                []struct{ Name, MountPath string }
		StartupProbe, ReadinessProbe, LivenessProbe *probe
	}
}

type probe struct {
	Exec    *struct{ Command []string }
	HTTPGet *struct {
		Path, Scheme string
		Port         int
	}
}

// pod runs the container of a template as a kubelet would. The image has only the binary.
type pod struct {
	*lab
	name    string
	owner   object
	spec    podSpec
	env     map[string]string
	sandbox *sandbox
	cmd     *exec.Cmd
	ended   chan struct{}
}

// pod returns the n-th pod of a StatefulSet or Deployment. It does not run yet.
func (l *lab) pod(owner string, n int) *pod {
	p := &pod{lab: l, name: fmt.Sprintf("%s-%d", owner, n), owner: l.find(owner, "StatefulSet", "Deployment")}
	require.NoError(l.t, json.Unmarshal(p.owner.Spec.Template, &struct{ Spec *podSpec }{&p.spec}))
	p.env = map[string]string{}
	for _, from := range p.spec.Containers[0].EnvFrom {
		maps.Copy(p.env, l.content(from.ConfigMapRef, from.SecretRef))
	}
	fields := map[string]string{"metadata.name": p.name, "metadata.namespace": "shoal", "spec.nodeName": fmt.Sprint("node", n)}
	for _, v := range p.spec.Containers[0].Env {
		p.env[v.Name] = fields[v.ValueFrom.FieldRef.FieldPath]
	}
	l.t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		if log := p.log(); l.t.Failed() {
			l.t.Logf("%s: %s", p.name, log[max(0, len(log)-3000):])
		}
	})
	return p
}

// content returns the keys of a configuration map or a secret.
func (l *lab) content(configMap, secret *reference) map[string]string {
	switch {
	case configMap != nil:
		return l.find(configMap.Name, "ConfigMap").Data
	case secret != nil:
		require.Contains(l.t, l.secrets, secret.Name+secret.SecretName)
		return l.secrets[secret.Name+secret.SecretName]
	}
	return nil
}

func (p *pod) path(name string) string { return filepath.Join(p.dir, p.name, name) }

func (p *pod) log() string {
	text, _ := os.ReadFile(p.path("log"))
	return string(text)
}

// mount makes the pod's root directory, which is read-only but for its volumes.
func (p *pod) mount() {
	root := p.path("root")
	binds := map[string]string{"/shoal": p.bin, "/etc/hosts": filepath.Join(p.dir, "hosts"), "/proc": "/proc", "/dev": "/dev"}
	for _, m := range p.spec.Containers[0].VolumeMounts {
		binds[m.MountPath] = p.path(m.Name)
		require.NoError(p.t, os.MkdirAll(p.path(m.Name), 0o755))
		require.NoError(p.t, os.Chown(p.path(m.Name), 0, int(p.spec.SecurityContext.RunAsGroup))) // fsGroup
		require.NoError(p.t, os.Chmod(p.path(m.Name), 0o775|os.ModeSetgid))
	}
	for _, v := range p.spec.Volumes {
		for name, text := range p.content(v.ConfigMap, v.Secret) {
			require.NoError(p.t, os.WriteFile(filepath.Join(p.path(v.Name), name), []byte(text), 0o644))
		}
	}
	for to, from := range binds {
		info, err := os.Stat(from)
		require.NoError(p.t, err)
		require.NoError(p.t, os.MkdirAll(filepath.Dir(root+to), 0o755))
		if info.IsDir() {
			require.NoError(p.t, os.MkdirAll(root+to, 0o755))
		} else {
			require.NoError(p.t, os.WriteFile(root+to, nil, 0o644))
		}
		require.NoError(p.t, p.sandbox.do(func() error { return unix.Mount(from, root+to, "", unix.MS_BIND|unix.MS_REC, "") }))
	}
}

// command returns a process in the container. Start it with sandbox.do.
func (p *pod) command(args ...string) *exec.Cmd {
	cmd := &exec.Cmd{Path: args[0], Args: args, Dir: "/", Env: []string{}}
	for name, value := range p.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	user := p.spec.SecurityContext
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: p.path("root"), Pdeathsig: syscall.SIGKILL,
		Credential: &syscall.Credential{Uid: user.RunAsUser, Gid: user.RunAsGroup},
	}
	return cmd
}

// start starts the pod with a new address.
func (p *pod) start() {
	p.sandbox = newSandbox(p.t)
	require.NoError(p.t, p.sandbox.do(func() error { return unix.Sethostname([]byte(p.name)) }))
	p.connect(p.sandbox, p.name, p.owner.Spec.ServiceName)
	p.mount()
	p.run()
}

func (p *pod) run() {
	args := []string{"/shoal"}
	for _, arg := range p.spec.Containers[0].Args {
		for name, value := range p.env {
			arg = strings.ReplaceAll(arg, "$("+name+")", value)
		}
		args = append(args, arg)
	}
	log, err := os.OpenFile(p.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(p.t, err)
	defer log.Close()
	cmd, ended := p.command(args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(p.t, p.sandbox.do(cmd.Start))
	p.cmd, p.ended = cmd, ended
	go func() { _ = cmd.Wait(); close(ended) }()
}

// stop deletes the pod. It must end within its grace period.
func (p *pod) stop(signal os.Signal) {
	if p.sandbox == nil {
		return
	}
	_ = p.cmd.Process.Signal(signal)
	select {
	case <-p.ended:
	case <-time.After(time.Duration(p.spec.TerminationGracePeriodSeconds) * time.Second):
		p.t.Errorf("%s outlives its grace period", p.name)
	}
	close(p.sandbox.calls)
	p.sandbox = nil
}

// exec runs a command in the container, as `kubectl exec` does.
func (p *pod) exec(args ...string) (string, error) {
	var out, errs strings.Builder
	cmd := p.command(args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := p.sandbox.do(cmd.Run); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", args, err, &errs)
	}
	return out.String(), nil
}

// ready reports whether the container runs, and all its probes succeed.
func (p *pod) ready() bool {
	c := p.spec.Containers[0]
	for _, probe := range []*probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
		if probe != nil && !p.passes(probe) {
			return false
		}
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *pod) passes(probe *probe) bool {
	if probe.Exec != nil {
		_, err := p.exec(probe.Exec.Command...)
		return err == nil
	}
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true, // as the kubelet
		DialContext: func(_ context.Context, network, address string) (conn net.Conn, _ error) {
			err := p.sandbox.do(func() (err error) { conn, err = net.Dial(network, address); return err })
			return conn, err
		},
	}}
	get := probe.HTTPGet
	res, err := client.Get(fmt.Sprintf("%s://127.0.0.1:%d%s", strings.ToLower(get.Scheme), get.Port, get.Path))
	if err != nil {
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}

// await waits for a condition, and meanwhile starts those containers again that have ended.
func (l *lab) await(what string, pods []*pod, holds func() bool) {
	l.t.Helper()
	for began := time.Now(); !holds(); <-time.After(time.Second) {
		require.Less(l.t, time.Since(began), patience, what)
		for _, p := range pods {
			select {
			case <-p.ended:
				l.t.Logf("the container of %s has ended, and starts again", p.name)
				p.run()
			default:
			}
		}
	}
	l.t.Log(what)
}
