package bundle

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/recovery"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// largestAnswer limits the memory for one answer, in bytes.
const largestAnswer = 64 << 20

// process is a scheduler or a store.
type process struct {
	name    string // for messages, with the address
	dir     string // in the archive
	address string
	files   []file
}

// file is a file of the archive: the path of the request, and the function that edits the answer.
type file struct {
	name, path string
	edit       func(answer []byte) ([]byte, error)
}

// schedulers returns the members of the group that have started at least once.
func (c *collector) schedulers(ctx context.Context) (all []process) {
	group, err := c.PD.Members(ctx)
	if err != nil {
		c.lack("the schedulers", err)
		return nil
	}
	files := append([]file{
		{"config.json", api.OwnPrefix + "/debug/config", indented},
		{"log.txt", api.OwnPrefix + "/debug/log", c.named},
		{"stacks.txt", api.OwnPrefix + "/debug/stacks", unchanged},
		{"metrics.txt", "/metrics", c.named},
	}, c.profiles()...)
	for _, m := range group.Members {
		name := "scheduler " + m.Name
		if len(m.ClientURLs) == 0 {
			c.lack(fmt.Sprintf("%s(%d)", name, m.ID), errors.New("it has never run"))
			continue
		}
		all = append(all, process{
			name: fmt.Sprintf("%s at %s", name, m.ClientURLs[0]), dir: "scheduler-" + url.PathEscape(m.Name),
			address: m.ClientURLs[0], files: files,
		})
	}
	return all
}

// stores returns the stores that the schedulers list, and those that the given stores know.
func (c *collector) stores(ctx context.Context) (all []process) {
	addresses := make(map[uint64]string)
	listed, err := c.PD.Stores(ctx)
	if err != nil && len(c.Stores) == 0 {
		c.lack("the stores", errors.Annotate(err, "no scheduler lists them; --stores names one"))
	}
	for _, s := range listed {
		addresses[s.Store.Id] = s.Store.StatusAddress
	}
	for _, address := range c.Stores {
		others, err := c.neighbours(ctx, address)
		if err != nil {
			c.lack("the store at "+address, err)
		}
		for _, s := range others {
			if _, known := addresses[s.Id]; !known {
				addresses[s.Id] = s.StatusAddress
			}
		}
	}
	files := append([]file{
		{"config.json", "/config", indented},
		{"log.txt", "/debug/log", c.named},
		{"stacks.txt", "/debug/stacks", unchanged},
		{"metrics.txt", "/metrics", c.named},
		{"regions.ndjson", "/recover", c.replicas},
	}, c.profiles()...)
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		all = append(all, process{
			name: fmt.Sprintf("store %d at %s", id, addresses[id]), dir: fmt.Sprintf("store-%d", id), address: addresses[id],
			files: files,
		})
	}
	return all
}

// neighbours returns the stores that a store knows, including itself.
func (c *collector) neighbours(ctx context.Context, address string) ([]*metapb.Store, error) {
	text, err := c.fetch(ctx, address, registration.RecordPath)
	if err != nil {
		return nil, err
	}
	record, err := registration.ParseRecord(text)
	return record.Stores, err
}

func (c *collector) profiles() (files []file) {
	if c.Heap {
		files = append(files, file{"heap.pprof", "/debug/pprof/heap", unchanged})
	}
	if c.CPU > 0 {
		path := fmt.Sprintf("/debug/pprof/profile?seconds=%d", int(c.CPU.Seconds()))
		files = append(files, file{"cpu.pprof", path, unchanged})
	}
	return files
}

// ask adds the files of one process. It gives up when the process does not answer.
func (c *collector) ask(ctx context.Context, p process) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.Timeout+c.CPU)
	defer cancel()
	written, length := 0, 0
	for i, f := range p.files {
		text, err := c.fetch(ctx, p.address, f.path)
		if err == nil {
			text, err = f.edit(text)
		}
		var refused *refusal
		switch {
		case err == nil:
			c.add(p.dir+"/"+f.name, text)
			written, length = written+1, length+len(text)
		case stderrors.As(err, &refused):
			c.lack(p.name, err, p.dir+"/"+f.name)
		default:
			for _, rest := range p.files[i:] {
				c.lack(p.name, err, p.dir+"/"+rest.name)
			}
			c.tell("%s does not answer: %v", p.name, err)
			return
		}
	}
	c.tell("%s: %d files, %s", p.name, written, size(length))
}

// refusal is the error of a process that answers, but not with the requested file.
type refusal struct{ text string }

func (r *refusal) Error() string { return r.text }

// fetch returns the answer of a process.
func (c *collector) fetch(ctx context.Context, address, path string) ([]byte, error) {
	if address == "" {
		return nil, errors.New("it has no address for questions")
	}
	timeout := c.Timeout
	if strings.Contains(path, "seconds=") {
		timeout += c.CPU
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	address = strings.TrimSuffix(c.PD.Security().URL(address), "/")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address+path, nil)
	if err != nil {
		return nil, errors.Trace(err)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return nil, errors.Trace(err)
	}
	defer func() { _ = res.Body.Close() }() // only read from
	text, err := io.ReadAll(io.LimitReader(res.Body, largestAnswer+1))
	switch {
	case err != nil:
		return nil, errors.Trace(err)
	case res.StatusCode != http.StatusOK:
		return nil, &refusal{fmt.Sprintf("it answers %d: %s", res.StatusCode, bytes.TrimSpace(text))}
	case len(text) > largestAnswer:
		return nil, &refusal{"the answer is longer than " + size(largestAnswer)}
	}
	return text, nil
}

// unchanged is for answers without users' data.
func unchanged(answer []byte) ([]byte, error) { return answer, nil }

// named hides the keys in a text that may name placement rules.
func (c *collector) named(text []byte) ([]byte, error) { return c.hide.names(text), nil }

func indented(text []byte) ([]byte, error) {
	var out bytes.Buffer
	if err := json.Indent(&out, text, "", "  "); err != nil {
		return nil, &refusal{"it answers no JSON: " + err.Error()}
	}
	return out.Bytes(), nil
}

// replicas writes a line for each replica of a store.
func (c *collector) replicas(text []byte) ([]byte, error) {
	var held []recovery.Replica
	if err := json.Unmarshal(text, &held); err != nil {
		return nil, &refusal{"it does not answer with its replicas: " + err.Error()}
	}
	var out bytes.Buffer
	lines := json.NewEncoder(&out)
	for _, r := range held {
		if err := lines.Encode(c.hide.replica(r)); err != nil {
			return nil, &refusal{err.Error()}
		}
	}
	return out.Bytes(), nil
}
