package machine

import (
	"encoding/binary"
	"slices"

	"github.com/pingcap/errors"
	"google.golang.org/protobuf/encoding/protowire"
)

// The value of a command in the group's data is a word and the user's bytes. The word is the time of the
// entry, and its highest bit is set if a kind and its numbers are between them:
//
//	Once      client seq            the command of a registered client
//	Register  client limit          adds a client, and no command follows
//	Restore   term upload size      replaces the state by uploaded parts, and no command follows
//	together                        several commands, each with its size and its kind
//
// If the kind has the bit extended, the size of the command's extensions and the extensions follow its
// numbers. Releases up to 0.5.0 stop at such a command.
const (
	special  = 1 << 63
	extended = 1 << 7
)

// Kind is a kind of command that the applier handles itself.
type Kind byte

// The kinds.
const (
	Plain Kind = iota
	Once
	Register
	Restore
	// together are several commands that were proposed at the same time.
	together
	// Upload has the numbers of an upload and of a part. It is no command of the log's order, but data beside
	// it.
	Upload
	// Discard has the term and the number of an upload that no Restore will use, and deletes its parts. Like
	// Upload, it has no position.
	Discard
)

// Ordered reports whether commands of this kind have a position, and reach the Applier.
func (k Kind) Ordered() bool { return k < Upload }

// Command is a command with what the applier must know of it.
type Command struct {
	Kind Kind
	// Numbers are those of the kind.
	Numbers [3]uint64
	// Data are the user's bytes, and so are the Extensions of a command that the state machine receives.
	Data, Extensions []byte
}

// noClient is a number that no registered client has.
const noClient = 0

// Mark returns a command that only names a place in the log; see Observer. A new Kind would stop the hosts of
// release 0.3.0. So a mark is a command of a client that is not registered: every release answers it as
// Expired, gives it no Index, and does not pass it to the state machine.
func Mark(number uint64) Command { return Command{Kind: Once, Numbers: [3]uint64{noClient, number}} }

// numbers returns how many numbers a kind has.
func (k Kind) numbers() int {
	switch k {
	case Once, Register, Upload, Discard:
		return 2
	case Restore:
		return 3
	}
	return 0
}

// size returns the length of what AppendTo appends.
func (c *Command) size() int {
	n := 1 + c.Kind.numbers()*wordSize + len(c.Data)
	if c.Extended() {
		n += protowire.SizeBytes(len(c.Extensions))
	}
	return n
}

// Extended reports whether the command has extensions, which not every release can read.
func (c *Command) Extended() bool { return len(c.Extensions) > 0 }

// bare reports whether the command is stored without a kind.
func (c *Command) bare() bool { return c.Kind == Plain && !c.Extended() }

// encodedSize returns the length of what appendAll appends.
func encodedSize(all []Command) (n int) {
	switch {
	case len(all) == 1 && all[0].bare():
		return wordSize + len(all[0].Data)
	case len(all) == 1:
		return wordSize + all[0].size()
	}
	for i := range all {
		n += protowire.SizeBytes(all[i].size())
	}
	return wordSize + 1 + n
}

// appendAll appends the value of commands that were proposed together.
func appendAll(b []byte, all []Command, now int64) []byte {
	if len(all) == 1 {
		if c := &all[0]; !c.bare() {
			return c.AppendTo(appendWords(b, uint64(now)|special))
		}
		return append(appendWords(b, uint64(now)), all[0].Data...)
	}
	b = append(appendWords(b, uint64(now)|special), byte(together))
	for i := range all {
		b = binary.AppendUvarint(b, uint64(all[i].size()))
		b = all[i].AppendTo(b)
	}
	return b
}

// AppendTo appends the command without its time, for another host.
func (c *Command) AppendTo(b []byte) []byte {
	numbers := c.Numbers[:c.Kind.numbers()]
	if !c.Extended() {
		return append(appendWords(append(b, byte(c.Kind)), numbers...), c.Data...)
	}
	b = appendWords(append(b, byte(c.Kind)|extended), numbers...)
	return append(protowire.AppendBytes(b, c.Extensions), c.Data...)
}

// DecodeCommand reads what AppendTo has written.
func DecodeCommand(b []byte) (c Command, err error) {
	hasExtensions := false
	if len(b) > 0 {
		c.Kind, hasExtensions, b = Kind(b[0]&^extended), b[0]&extended != 0, b[1:]
	}
	n := c.Kind.numbers()
	if c.Kind > Discard || c.Kind == together || len(b) < n*wordSize {
		return c, errors.Errorf("a command has the unknown kind %d, or lacks its numbers", c.Kind)
	}
	for i := range n {
		c.Numbers[i], b = binary.BigEndian.Uint64(b), b[wordSize:]
	}
	if hasExtensions {
		extensions, size := protowire.ConsumeBytes(b)
		if len(extensions) == 0 {
			return c, errors.New("a command lacks its extensions")
		}
		c.Extensions, b = slices.Clip(extensions), b[size:]
	}
	c.Data = b
	return c, nil
}

// decode calls visit for each command of a value, with its time. visit must not keep the pointer.
func decode(b []byte, visit func(c *Command, now int64) error) error {
	if len(b) < wordSize {
		return errors.New("a command has no time")
	}
	word, rest := binary.BigEndian.Uint64(b), b[wordSize:]
	now := int64(word &^ special)
	if word&special == 0 {
		return visit(&Command{Data: rest}, now)
	}
	if len(rest) == 0 || Kind(rest[0]) != together {
		c, err := DecodeCommand(rest)
		if err != nil {
			return err
		}
		return visit(&c, now)
	}
	var c Command // for all calls, because it escapes to the heap
	for rest = rest[1:]; len(rest) > 0; {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > uint64(len(rest)-n) {
			return errors.New("commands that were proposed together are incomplete")
		}
		var err error
		if c, err = DecodeCommand(rest[n:][:size:size]); err != nil {
			return err
		}
		if err := visit(&c, now); err != nil {
			return err
		}
		rest = rest[n+int(size):]
	}
	return nil
}
