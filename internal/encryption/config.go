package encryption

import (
	"cmp"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// Config configures encryption at rest. The keys are TiKV's.
type Config struct {
	// Method is the cipher of new data: plaintext, aes128-ctr, aes192-ctr or aes256-ctr. A change between
	// plaintext and another method rewrites the existing data.
	Method string `toml:"data-encryption-method"`
	// RotationPeriod is the age at which a new data key replaces the current one, such as 7d or 12h. Only new
	// data gets the new key.
	RotationPeriod    string    `toml:"data-key-rotation-period"`
	MasterKey         KeySource `toml:"master-key"`
	PreviousMasterKey KeySource `toml:"previous-master-key"`
}

// KeySource names a master key of 64 hexadecimal digits. The master key protects the data keys. To replace
// it, give the old one as previous-master-key.
type KeySource struct {
	// Type is the source of the key: file, command, or plaintext for no key.
	Type string `toml:"type"`
	// Path is the file with the key, outside the data directory (--master-key, which also selects aes256-ctr
	// unless another cipher is set).
	Path string `toml:"path"`
	// Command is a program that prints the key, and its arguments. It runs once at the start, without a shell,
	// for at most 30 seconds.
	Command []string `toml:"command"`
}

const (
	table     = "security.encryption."
	plaintext = "plaintext"

	masterSetting   = table + "master-key"
	previousSetting = table + "previous-master-key"

	defaultPeriod = "7d"
	// shortestPeriod limits the number of data keys, which are never deleted.
	shortestPeriod = time.Minute
)

// keyLengths has the length of the data keys of each method.
var keyLengths = map[string]int{"aes128-ctr": 16, "aes192-ctr": 24, "aes256-ctr": 32}

// Default returns the configuration without encryption. The zero Config has the same effect.
func Default() Config {
	none := KeySource{Type: plaintext, Command: []string{}}
	return Config{Method: plaintext, RotationPeriod: defaultPeriod, MasterKey: none, PreviousMasterKey: none}
}

// On reports whether new data must be encrypted.
func (c *Config) On() bool { return c.Method != "" && c.Method != plaintext }

// The name and the help of the flag that UseKeyFile applies.
const (
	Flag      = "master-key"
	FlagUsage = "`file` with the master key, 64 hexadecimal digits; turns on encryption at rest"
)

// UseKeyFile applies the flag --master-key. An empty path changes nothing.
func (c *Config) UseKeyFile(path string) {
	if path == "" {
		return
	}
	if c.MasterKey.Type, c.MasterKey.Path = "file", path; !c.On() {
		c.Method = "aes256-ctr"
	}
}

// Validate returns an error for settings with which dataDir cannot be encrypted. It reads no key. Without
// encryption it accepts everything, because a file of TiKV may name a key service that it does not use.
func (c *Config) Validate(dataDir string) error {
	if !c.On() {
		return nil
	}
	var method, previous error
	if keyLengths[c.Method] == 0 {
		method = errors.Errorf("%sdata-encryption-method is %q; it must be plaintext, aes128-ctr, aes192-ctr or aes256-ctr",
			table, c.Method)
	}
	if c.PreviousMasterKey.given() {
		previous = c.PreviousMasterKey.validate(previousSetting, dataDir)
	}
	_, period := c.period()
	return cmp.Or(method, period, c.MasterKey.validate(masterSetting, dataDir), previous)
}

// period parses RotationPeriod, which may begin with a number of days.
func (c *Config) period() (time.Duration, error) {
	text := cmp.Or(c.RotationPeriod, defaultPeriod)
	days, rest, found := strings.Cut(text, "d")
	if !found {
		days, rest = "0", text
	}
	n, errDays := strconv.ParseUint(days, 10, 15)
	d, errRest := time.ParseDuration(cmp.Or(rest, "0"))
	if d += time.Duration(n) * 24 * time.Hour; errDays != nil || errRest != nil || d < shortestPeriod {
		return 0, errors.Errorf("%sdata-key-rotation-period is %q; it must be at least 1m, and written as 7d, 1d12h or 30m",
			table, text)
	}
	return d, nil
}

func (s *KeySource) given() bool { return s.Type != "" && s.Type != plaintext }

func (s *KeySource) validate(setting, dataDir string) error {
	switch {
	case s.Type == "file" && s.Path == "":
		return errors.Errorf("%s.path is empty; it must name the file with the key", setting)
	case s.Type == "file" && within(dataDir, s.Path):
		return errors.Errorf("%s.path is %q; it must be outside the data directory, or whoever has the disk has the key",
			setting, s.Path)
	case s.Type == "command" && len(s.Command) == 0:
		return errors.Errorf("%s.command is empty; it must name a program that prints the key", setting)
	case s.Type == "file", s.Type == "command":
		return nil
	case s.Type == "kms":
		return errors.Errorf(`%s.type is "kms"; it must be file or command. A command can ask a key service, such as `+
			`command = ["vault", "kv", "get", "-field=key", "secret/shoal"]`, setting)
	}
	return errors.Errorf("%s.type is %q; it must be file or command. `openssl rand -hex 32` prints a new key",
		setting, cmp.Or(s.Type, plaintext))
}

// within reports whether a path lies in a directory.
func within(dir, path string) bool {
	resolve := func(name string) string {
		if target, err := filepath.EvalSymlinks(name); err == nil {
			name = target
		}
		name, _ = filepath.Abs(name) // fails only without a working directory
		return name
	}
	rel, err := filepath.Rel(resolve(dir), resolve(path))
	return dir != "" && err == nil && filepath.IsLocal(rel)
}

// Shown returns the settings without the arguments of commands. These may have a token for the key service,
// and a store shows its settings to callers who must not get the master key.
func (c *Config) Shown() Config {
	shown := *c
	for _, s := range []*KeySource{&shown.MasterKey, &shown.PreviousMasterKey} {
		if len(s.Command) > 1 {
			s.Command = []string{s.Command[0], "?"}
		}
	}
	return shown
}
