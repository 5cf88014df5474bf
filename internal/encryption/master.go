package encryption

import (
	"bytes"
	"context"
	"encoding/hex"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

const (
	masterLength = 32
	// commandTimeout is the time that a command has to print a master key.
	commandTimeout = 30 * time.Second
	// mostOutput limits what is read of a key's file, and kept of a command's output.
	mostOutput = 1024
)

// masterKey seals the data keys.
type masterKey struct {
	secret []byte
	// fingerprint identifies the key in messages. It reveals nothing of it.
	fingerprint string
}

// load reads the key. No error contains a part of it.
func (s *KeySource) load(ctx context.Context, setting string) (*masterKey, error) {
	if !s.given() {
		return nil, errors.Errorf("%s is not set", setting)
	}
	if err := s.validate(setting, ""); err != nil {
		return nil, err
	}
	read, what := s.readFile, "the file "+s.Path
	if s.Type == "command" {
		read, what = s.run, "the output of "+s.Command[0]
	}
	text, err := read(ctx)
	if err != nil {
		return nil, errors.Annotatef(err, "%s cannot be read", setting)
	}
	secret, err := hex.DecodeString(string(bytes.TrimSpace(text)))
	if err != nil || len(secret) != masterLength {
		return nil, errors.Errorf("%s: %s must be %d hexadecimal digits, as `openssl rand -hex %d` prints them",
			setting, what, 2*masterLength, masterLength)
	}
	return &masterKey{secret, hex.EncodeToString(derive(secret, nil, "fingerprint", 8))}, nil
}

func (s *KeySource) readFile(context.Context) ([]byte, error) {
	f, err := os.Open(s.Path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only reads
	return io.ReadAll(files.Text(io.LimitReader(f, mostOutput)))
}

// keyLike matches what may be a key in a command's message.
var keyLike = regexp.MustCompile(`[0-9a-fA-F]{16,}`)

func (s *KeySource) run(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, errors.Errorf("it has not ended after %v", commandTimeout))
	defer cancel()
	var output, message beginning
	cmd := exec.CommandContext(ctx, s.Command[0], s.Command[1:]...)
	cmd.Stdout, cmd.Stderr = &output, &message
	cmd.WaitDelay = time.Second // a child of the program may keep the pipes open
	err := cmd.Run()
	if err == nil {
		return output, nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if said := strings.TrimSpace(keyLike.ReplaceAllString(string(message), "?")); said != "" {
		return nil, errors.Errorf("%s: %v: %q", s.Command[0], err, said)
	}
	return nil, errors.Annotate(err, s.Command[0])
}

// beginning keeps the first bytes that are written to it.
type beginning []byte

func (b *beginning) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), mostOutput-len(*b))]...)
	return len(p), nil
}
