package config

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// Problems collects what is wrong with a configuration, so that an administrator sees all of it at once.
type Problems struct{ found invalid }

// Add adds an error; nil is no problem.
func (p *Problems) Add(err error) {
	if err != nil {
		p.found = append(p.found, err)
	}
}

// Addf adds a problem.
func (p *Problems) Addf(format string, args ...any) { p.Add(errors.Errorf(format, args...)) }

// Err returns nil if there are no problems.
func (p *Problems) Err() error {
	if len(p.found) == 0 {
		return nil
	}
	return errors.WithStack(p.found)
}

// invalid is the error of a configuration with problems. Its parts can be found with errors.As.
type invalid []error

func (e invalid) Error() string {
	texts := make([]string, len(e))
	for i, problem := range e {
		texts[i] = problem.Error()
	}
	return "invalid configuration: " + strings.Join(texts, "; ")
}

// Unwrap returns the problems.
func (e invalid) Unwrap() []error { return e }

// between adds a problem if the value is outside [least, most].
func between[T cmp.Ordered](p *Problems, key string, value, least, most T) {
	if value < least || value > most {
		p.Addf("%s is %v; it must be between %v and %v", key, value, least, most)
	}
}

// shareOrBetween is between for a size that may be 0, a share of memory-usage-limit.
func shareOrBetween(p *Problems, key string, value, least, most Size) {
	if value != 0 {
		between(p, key, value, least, most)
	}
}

func durationBetween(p *Problems, key string, value Duration, least, most Duration) {
	if value.Duration < least.Duration || value.Duration > most.Duration {
		p.Addf("%s is %v; it must be between %v and %v", key, value, least, most)
	}
}

// Address adds a problem if the value is not host:port. Port 0 means a free port, so it is valid only for an
// address on which the store listens.
func (p *Problems) Address(key, value string, listen bool) {
	host, port, err := net.SplitHostPort(value)
	if err != nil {
		p.Addf("%s is %q; it must be host:port", key, value)
		return
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		p.Addf("%s is %q; the port must be a number up to 65535", key, value)
		return
	}
	if listen {
		return
	}
	if n == 0 {
		p.Addf("%s is %q; it must name the port that others connect to", key, value)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		p.Addf("%s is %q; others cannot connect to that host: name one that they can reach", key, value)
	}
}

// Directory checks a key that names a directory.
func (p *Problems) Directory(key, value string) {
	if value == "" {
		p.Addf("%s is empty; it must name a directory", key)
	} else if err := files.CheckPath(value); err != nil {
		p.Addf("%s: %v", key, err)
	}
}
