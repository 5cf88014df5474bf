package playground

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
)

const (
	storeGrace     = 45 * time.Second // longer than a store gives itself
	schedulerGrace = 10 * time.Second
	toldLines      = 10
	commandsFile   = "commands.txt"
)

// processes runs each store and scheduler as its own process.
type processes struct {
	p        *playground
	children []*child // the schedulers first
}

// runProcesses starts a process for each store and scheduler, and returns after the last has ended.
func (p *playground) runProcesses() error {
	// Children end with the thread that started them, which is this one. It must therefore not end before them.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	if err := p.writeCommands(); err != nil {
		return err
	}
	all := &processes{p: p}
	defer all.stopAll()
	p.members = all
	p.exits = make(chan *child, maxSchedulers+maxStores*maxStores) // larger than the number of unread exits can ever be
	for _, s := range p.specs {
		if err := all.start(s); err != nil {
			return err
		}
	}
	if p.Verbose {
		for _, s := range p.specs {
			p.printf("# %s\n%s\n", s.name, p.commandLine(s))
		}
	}
	p.printTable()
	return p.watch()
}

// start implements members.
func (m *processes) start(s *spec) error {
	c, err := startChild(m.p.Binary, s, append(os.Environ(), m.p.environment(s)...), m.p.exits)
	if err == nil {
		m.children = append(m.children, c)
	}
	return err
}

// environment returns the environment variables that a process has in addition to those of the playground.
// The stores divide the memory of the machine, unless the user has set another limit.
func (p *playground) environment(s *spec) []string {
	share := config.MachineShare()
	if !s.store || os.Getenv("GOMEMLIMIT") != "" || p.configs.store.MemoryUsageLimit > 0 || share == 0 {
		return nil
	}
	stores := config.Size(max(len(p.specs)-p.Schedulers, 1))
	return []string{fmt.Sprintf("GOMEMLIMIT=%v", share/stores/config.MiB*config.MiB)}
}

// commandLine returns the shell command that starts a process by hand as the playground does.
func (p *playground) commandLine(s *spec) string {
	line := commandLine(p.Binary, s)
	if variables := p.environment(s); len(variables) > 0 {
		return "env " + strings.Join(variables, " ") + " " + line
	}
	return line
}

// stop implements members.
func (m *processes) stop(s *spec) error {
	c := m.of(s)
	c.leaving = true
	stopAll([]*child{c}, storeGrace, m.p.signals)
	m.children = slices.DeleteFunc(m.children, func(other *child) bool { return other == c })
	return nil
}

// of returns the child process of a store or scheduler.
func (m *processes) of(s *spec) *child {
	return m.children[slices.IndexFunc(m.children, func(c *child) bool { return c.spec == s })]
}

func (m *processes) written() error       { return m.p.writeCommands() }
func (m *processes) running(s *spec) bool { return m.of(s).running() || m.of(s).byHand() != nil }

func (m *processes) pid(s *spec) int {
	if other := m.of(s).byHand(); other != nil {
		return other.pid()
	}
	return m.of(s).pid()
}

// writeCommands saves the command lines that start each process by hand.
func (p *playground) writeCommands() error {
	text := ""
	for _, s := range p.specs {
		text += fmt.Sprintf("# %s\n%s\n", s.name, p.commandLine(s))
	}
	return errors.Annotate(files.Write(filepath.Join(p.dir, commandsFile), []byte(text), 0o600),
		"cannot write the command lines")
}

// isOver reports whether no store runs: neither a child nor a process that was started by hand in its place.
func (p *playground) isOver() bool {
	return !slices.ContainsFunc(p.specs, func(s *spec) bool { return s.store && p.members.running(s) })
}

func (p *playground) reportDeath(c *child) {
	p.printf("%s (pid %d) died: %v; the end of %s:\n", c.name, c.pid(), c.state, c.log)
	for _, line := range LastLines(c.log, toldLines) {
		p.printf("  | %s\n", line)
	}
	p.printf("start it again with: %s\n", p.commandLine(c.spec))
}

// stopAll stops the stores, then the schedulers that they report to.
func (m *processes) stopAll() {
	first := slices.IndexFunc(m.children, func(c *child) bool { return c.store })
	if first < 0 {
		first = len(m.children)
	}
	stopAll(m.children[first:], storeGrace, m.p.signals)
	stopAll(m.children[:first], schedulerGrace, m.p.signals)
}
