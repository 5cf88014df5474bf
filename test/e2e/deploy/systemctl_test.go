//go:build e2e

package deploy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// The test's own program replaces systemctl and timedatectl where systemd does not run. systemctl starts the
// command in ExecStart of a unit, as the unit's user and with its variables. For Type=notify it waits until
// the service reports that it is ready.

// These are the directories of the units, and of the state of running units, unless the environment sets
// others.
const (
	unitsVariable = "SYSTEMCTL_UNITS"
	stateVariable = "SYSTEMCTL_STATE"
	usualUnits    = "/usr/lib/systemd/system"
	usualState    = "/run/systemctl"
)

func TestMain(m *testing.M) {
	name := filepath.Base(os.Args[0])
	standIn := map[string]func(args []string) error{"systemctl": systemctl, "timedatectl": timedatectl}[name]
	if standIn == nil {
		os.Exit(m.Run())
	}
	if err := standIn(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

// timedatectl does nothing: the machines share this machine's clock.
func timedatectl(args []string) error {
	if !slices.Equal(args, []string{"set-ntp", "true"}) {
		return fmt.Errorf("%v is not what this stand-in can do", args)
	}
	return nil
}

func systemctl(args []string) error {
	units := slices.DeleteFunc(slices.Clone(args[1:]), func(a string) bool { return strings.HasPrefix(a, "-") })
	now := slices.Contains(args, "--now")
	var actions []func(unit) error
	switch verb := args[0]; {
	case verb == "supervise":
		u, err := readUnit(units[0])
		if err != nil {
			return err
		}
		return u.supervise()
	case verb == "restart":
		actions = []func(unit) error{unit.stop, unit.start}
	case verb == "start" || verb == "enable" && now:
		actions = []func(unit) error{unit.start}
	case verb == "stop" || verb == "disable" && now:
		actions = []func(unit) error{unit.stop}
	case verb == "enable":
	default:
		return fmt.Errorf("%s is not what this stand-in can do", verb)
	}
	return inParallel(units, func(name string) error {
		u, err := readUnit(name)
		for _, action := range actions {
			if err == nil {
				err = action(u)
			}
		}
		return err
	})
}

// inParallel returns the first error, after all calls have ended.
func inParallel[T any](list []T, do func(T) error) error {
	failures := make(chan error, len(list))
	var all sync.WaitGroup
	for _, item := range list {
		all.Go(func() { failures <- do(item) })
	}
	all.Wait()
	close(failures)
	for err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}

// unit is a service with its settings.
type unit struct {
	name     string
	state    string // the beginning of the names of its files with state
	settings map[string]string
}

func readUnit(name string) (unit, error) {
	get := func(variable, usual string) string {
		if value := os.Getenv(variable); value != "" {
			return value
		}
		return usual
	}
	state := get(stateVariable, usualState)
	if err := os.MkdirAll(state, 0o755); err != nil {
		return unit{}, err
	}
	u := unit{name: name, state: filepath.Join(state, name), settings: map[string]string{}}
	text, err := os.ReadFile(filepath.Join(get(unitsVariable, usualUnits), name+".service"))
	for line := range strings.SplitSeq(string(text), "\n") {
		if key, value, ok := strings.Cut(line, "="); ok && !strings.HasPrefix(line, "#") {
			u.settings[key] = value
		}
	}
	return u, err
}

// start returns when the service is ready. Its supervisor continues to run.
func (u unit) start() error {
	if lock, err := u.lock(syscall.LOCK_NB); err != nil {
		return nil // it runs
	} else if err := lock.Close(); err != nil {
		return err
	}
	log, err := os.OpenFile(u.state+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	supervisor := &exec.Cmd{Path: self, Args: []string{"systemctl", "supervise", u.name}, Stderr: log}
	supervisor.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	answer, err := supervisor.StdoutPipe()
	if err != nil {
		return err
	}
	if err := supervisor.Start(); err != nil {
		return err
	}
	if said, _ := bufio.NewReader(answer).ReadString('\n'); said != "ready\n" {
		text, _ := os.ReadFile(u.state + ".log")
		return fmt.Errorf("%s did not become ready: %s", u.name, text[max(0, len(text)-2000):])
	}
	return nil
}

// lock is held while the service runs.
func (u unit) lock(how int) (*os.File, error) {
	f, err := os.OpenFile(u.state+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|how); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return f, nil
}

// stop asks the service to stop. It returns an error if this takes longer than its unit allows.
func (u unit) stop() error {
	began := time.Now()
	if text, err := os.ReadFile(u.state + ".pid"); err == nil {
		pid, err := strconv.Atoi(string(text))
		if err != nil {
			return err
		}
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have ended
	}
	lock, err := u.lock(0)
	if err != nil {
		return err
	}
	limit, err := strconv.Atoi(u.settings["TimeoutStopSec"])
	if took := time.Since(began); err == nil && took > time.Duration(limit)*time.Second {
		return fmt.Errorf("%s took %v to stop, and its unit allows %d seconds", u.name, took, limit)
	}
	return lock.Close()
}

// supervise runs the service, and writes "ready" to standard output when the service is ready. It kills the
// service when the process ends that holds the lock on the file "alive".
func (u unit) supervise() error {
	lock, err := u.lock(syscall.LOCK_NB)
	if err != nil {
		return err
	}
	defer lock.Close()
	socket := u.state + ".notify"
	_ = os.Remove(socket)
	notified, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		if alive, err := os.Open(filepath.Join(filepath.Dir(u.state), "alive")); err == nil {
			_ = syscall.Flock(int(alive.Fd()), syscall.LOCK_SH)
			cancel()
		}
	}()
	service, err := u.command(ctx, socket)
	if err != nil {
		return err
	}
	if err := service.Start(); err != nil {
		return err
	}
	if err := os.WriteFile(u.state+".pid", []byte(strconv.Itoa(service.Process.Pid)), 0o644); err != nil {
		return err
	}
	if u.settings["Type"] != "notify" {
		_, _ = io.WriteString(os.Stdout, "ready\n") // start may have ended
	}
	go func() {
		message := make([]byte, 4096)
		for {
			n, err := notified.Read(message)
			if err != nil {
				return
			}
			if strings.Contains(string(message[:n]), "READY=1") {
				_, _ = io.WriteString(os.Stdout, "ready\n") // start may have ended
			}
		}
	}()
	err = service.Wait()
	_ = os.Remove(u.state + ".pid")
	return err
}

// variables returns the one in Environment, and those in EnvironmentFile, which take precedence.
func (u unit) variables() (map[string]string, error) {
	lines := strings.Trim(u.settings["Environment"], `"`)
	if file := u.settings["EnvironmentFile"]; file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		lines += "\n" + string(text)
	}
	variables := make(map[string]string)
	for line := range strings.SplitSeq(lines, "\n") {
		if name, value, ok := strings.Cut(line, "="); ok {
			variables[name] = strings.Trim(value, `"`)
		}
	}
	return variables, nil
}

// command returns the command in ExecStart, as the unit's user, in the unit's directory.
func (u unit) command(ctx context.Context, socket string) (*exec.Cmd, error) {
	variables, err := u.variables()
	if err != nil {
		return nil, err
	}
	var words []string
	for word := range strings.FieldsSeq(u.settings["ExecStart"]) {
		value := os.Expand(word, func(name string) string { return variables[name] })
		if strings.HasPrefix(word, "${") { // systemd splits only the value of $NAME
			words = append(words, value)
		} else {
			words = append(words, strings.Fields(value)...)
		}
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env, cmd.Dir = append(os.Environ(), "NOTIFY_SOCKET="+socket), u.settings["WorkingDirectory"]
	for name, value := range variables {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Stderr = os.Stderr
	if u.settings["User"] == "" {
		return cmd, nil
	}
	account, err := user.Lookup(u.settings["User"])
	if err != nil {
		return nil, err
	}
	uid, errUser := strconv.Atoi(account.Uid)
	gid, errGroup := strconv.Atoi(account.Gid)
	if errUser != nil || errGroup != nil {
		return nil, fmt.Errorf("the ids of %s are %s and %s", account.Username, account.Uid, account.Gid)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	if err := os.Chmod(socket, 0o666); err != nil {
		return nil, err
	}
	directory := filepath.Join("/var/lib", u.settings["StateDirectory"])
	if err := os.MkdirAll(directory, 0o750); err != nil {
		return nil, err
	}
	return cmd, os.Chown(directory, uid, gid)
}
