package gateway

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/config"
)

// params are the parameters of a request. Their methods record the first error, which call.open returns.
type params struct {
	values url.Values
	// encoding is the form of keys in parameters, and the default for rows in bodies and answers.
	encoding form.Form
	err      error
}

// parseParams rejects unknown parameters: a misspelled prefix would select all keys.
func parseParams(query string, allowed []string) params {
	p := params{encoding: form.Text}
	if query == "" {
		return p
	}
	var err error
	if p.values, err = url.ParseQuery(query); err != nil {
		p.invalid("the parameters are malformed: %.100s", err)
	}
	for name, values := range p.values {
		switch {
		case !slices.Contains(allowed, name):
			if meant := config.Nearest(name[:min(len(name), 100)], allowed); meant != "" {
				p.invalid("there is no parameter %.100q; did you mean %q?", name, meant)
			}
			p.invalid("there is no parameter %.100q; this route has %s", name, strings.Join(allowed, ", "))
		case len(values) > 1:
			p.invalid("the parameter %s is repeated", name)
		case !utf8.ValidString(values[0]):
			p.invalid("the parameter %s is not UTF-8: write keys with other bytes in base64, and add encoding=base64", name)
		}
	}
	switch encoding := form.Form(p.values.Get("encoding")); {
	case encoding == form.Text || encoding == form.Base64:
		p.encoding = encoding
	case p.has("encoding"):
		p.invalid("encoding is %.100q; it must be text or base64", encoding)
	}
	return p
}

func (p *params) fail(err error) {
	if p.err == nil {
		p.err = err
	}
}

func (p *params) invalid(format string, args ...any) {
	p.fail(errcode.Errorf(errcode.Invalid, format, args...))
}

func (p *params) has(name string) bool { return p.values.Has(name) }

func (p *params) flag(name string) bool {
	value := p.values.Get(name)
	if value != "" && value != "true" && value != "false" {
		p.invalid("%s is %.100q; it must be true, false or empty", name, value)
	}
	return p.has(name) && value != "false"
}

// key returns a key or a bound; it is empty if the parameter is missing. The caller checks a key.
func (p *params) key(name string) []byte {
	key, err := p.encoding.Parse(p.values.Get(name))
	if err != nil {
		p.invalid("%s is not base64; in a URL, + is written %%2B", name)
	}
	p.fail(kvclient.CheckBound(key))
	return key
}

func (p *params) duration(name string, otherwise, most time.Duration) time.Duration {
	if !p.has(name) {
		return otherwise
	}
	d, err := time.ParseDuration(p.values.Get(name))
	if err != nil || d <= 0 || d > most {
		p.invalid("%s is %.100q; it must be a time such as 30s, above 0 and at most %v", name, p.values.Get(name), most)
	}
	return d
}

// lockWait returns the parameter wait of a put, which may be 0.
func (p *params) lockWait() time.Duration {
	if d, err := time.ParseDuration(p.values.Get("wait")); err == nil && d == 0 {
		return 0
	}
	return p.duration("wait", 0, maxWait)
}

// ttl returns the parameter in seconds; 0 if it is missing.
func (p *params) ttl() uint64 {
	d := p.duration("ttl", 0, 100*365*24*time.Hour)
	if d%time.Second != 0 {
		p.invalid("ttl is %v; it must be whole seconds", d)
	}
	return uint64(d / time.Second)
}

// limit returns the number of rows of a page.
func (p *params) limit() int {
	if !p.has("limit") {
		return usualRows
	}
	limit, _ := strconv.Atoi(p.values.Get("limit"))
	if limit < 1 || limit > maxRows {
		p.invalid("limit is %.100q; it must be between 1 and %d", p.values.Get("limit"), maxRows)
	}
	return limit
}

// timestamp parses a parameter or a header; it returns 0 if that is not present.
func (p *params) timestamp(name, text string, present bool) uint64 {
	ts, err := strconv.ParseUint(text, 10, 64)
	if present && (err != nil || ts == 0) {
		p.invalid("%s is %.100q; it must be the timestamp of an earlier answer", name, text)
	}
	return ts
}

// level returns the read level.
func (p *params) level() kvclient.Level {
	l := kvclient.Level{
		At: p.timestamp("at", p.values.Get("at"), p.has("at")), Stale: p.flag("stale"),
		MaxStale: p.duration("max_stale", 0, 24*time.Hour),
	}
	switch {
	case p.flag("consistent") && (l.Stale || l.At != 0):
		p.invalid("consistent contradicts stale and at")
	case p.flag("begin") && (l.Stale || l.At != 0 || p.has("cursor") || p.has("wait")):
		p.invalid("begin reads at a new timestamp, and contradicts stale, at, cursor and wait")
	case l.MaxStale != 0 && (!l.Stale || l.At != 0):
		p.invalid("max_stale needs stale, and contradicts at")
	}
	return l
}

// keyRange returns the keys that prefix, start and end all select.
func (p *params) keyRange() keyrange.Range {
	return keyrange.Prefix(p.key("prefix")).Intersect(keyrange.Range{Start: p.key("start"), End: p.key("end")})
}
