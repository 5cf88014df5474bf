package files

import (
	"bufio"
	"bytes"
	stderrors "errors"
	"io"
	"os"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pingcap/errors"
)

// Text returns the text of r in UTF-8, without a byte-order mark. Editors and spreadsheets also write UTF-16.
// Text recognizes it by its mark or by a zero byte in the first character, because no text begins with a zero
// byte. All other bytes pass unchanged, valid UTF-8 or not. Invalid UTF-16 is an error; Text never inserts a
// replacement character.
func Text(r io.Reader) io.Reader { return &text{src: bufio.NewReader(r)} }

// ReadText is os.ReadFile for text that users have edited: it returns what Text returns.
func ReadText(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	b, err = io.ReadAll(Text(bytes.NewReader(b)))
	if err != nil {
		return nil, errors.Annotate(err, name)
	}
	return b, nil
}

type text struct {
	src     *bufio.Reader
	begun   bool
	wide    bool // the source is UTF-16
	big     bool // the source is big-endian
	pending []byte
	at      int64 // number of two-byte characters read
	err     error
}

func (t *text) Read(p []byte) (int, error) {
	if !t.begun {
		t.begun = true
		t.begin()
	}
	if !t.wide {
		return t.src.Read(p)
	}
	for len(t.pending) < len(p) && t.err == nil && (len(t.pending) == 0 || t.src.Buffered() > 1) {
		var r rune
		if r, t.err = t.rune(); t.err == nil {
			t.pending = utf8.AppendRune(t.pending, r)
		}
	}
	n := copy(p, t.pending)
	t.pending = t.pending[:copy(t.pending, t.pending[n:])]
	if n == 0 && len(p) > 0 {
		return 0, t.err
	}
	return n, nil
}

// begin detects the encoding. It reads no more bytes than it needs, because a program may write slowly into a
// pipe.
func (t *text) begin() {
	first, _ := t.src.Peek(2) // the next read returns the error again
	switch string(first) {
	case "\xef\xbb", "\xff\xfe", "\x00\x00":
		first, _ = t.src.Peek(4)
	}
	switch {
	case bytes.HasPrefix(first, []byte("\xef\xbb\xbf")):
		_, _ = t.src.Discard(3) // the bytes are in the buffer, here and below
	case len(first) == 4 && (string(first) == "\xff\xfe\x00\x00" || string(first) == "\x00\x00\xfe\xff"):
		t.wide, t.err = true, errors.New("it is UTF-32; save it as UTF-8")
	case bytes.HasPrefix(first, []byte("\xff\xfe")), bytes.HasPrefix(first, []byte("\xfe\xff")):
		t.wide, t.big = true, first[0] == 0xfe
		_, _ = t.src.Discard(2)
	case len(first) >= 2 && (first[0] == 0) != (first[1] == 0):
		t.wide, t.big = true, first[0] == 0
	}
}

func (t *text) rune() (rune, error) {
	high, err := t.unit()
	if err != nil || !utf16.IsSurrogate(high) {
		return high, err
	}
	at := t.at
	low, err := t.unit()
	if err != nil && err != io.EOF {
		return 0, err
	}
	r := utf16.DecodeRune(high, low)
	if r == utf8.RuneError {
		return 0, errors.Errorf("it is UTF-16, and its character %d is half of a pair", at)
	}
	return r, nil
}

func (t *text) unit() (rune, error) {
	var b [2]byte
	switch _, err := io.ReadFull(t.src, b[:]); {
	case stderrors.Is(err, io.ErrUnexpectedEOF):
		return 0, errors.New("it is UTF-16, and ends in the middle of a character")
	case err != nil:
		return 0, err
	}
	t.at++
	if t.big {
		return rune(b[0])<<8 | rune(b[1]), nil
	}
	return rune(b[1])<<8 | rune(b[0]), nil
}
