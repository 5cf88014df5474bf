package records

import (
	"encoding/binary"
	"hash/crc32"
)

// A frame is the simplest record. Both numbers are little-endian, and the payload is never empty:
//
//	bytes of the payload u32 | CRC-32C of the payload u32 | payload
const (
	frameHead = 8
	// MaxPayload is the size of the largest payload.
	MaxPayload = 1 << 30
	// payloadHead is the number of a payload's first bytes by which a search recognises it.
	payloadHead = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendFrame appends a frame whose payload fill appends.
func AppendFrame(buf []byte, fill func([]byte) []byte) []byte {
	at := len(buf)
	buf = fill(append(buf, make([]byte, frameHead)...))
	payload := Payload(buf[at:])
	binary.LittleEndian.PutUint32(buf[at:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(buf[at+4:], crc32.Checksum(payload, castagnoli))
	return buf
}

// Payload returns the payload of a frame.
func Payload(frame []byte) []byte { return frame[frameHead:] }

// Frames returns the format of a file of frames. likely is Format.Likely for a payload of this size, and gets
// up to 16 of its first bytes, at least one.
func Frames(likely func(first []byte, size, bad int64) bool) Format {
	return Format{
		Head: frameHead + payloadHead,
		Size: frameSize,
		Valid: func(frame []byte) bool {
			return crc32.Checksum(Payload(frame), castagnoli) == binary.LittleEndian.Uint32(frame[4:])
		},
		Likely: func(head []byte, bad int64) bool {
			size := frameSize(head)
			return size > 0 && likely(Payload(head[:min(size, int64(len(head)))]), size-frameHead, bad)
		},
	}
}

func frameSize(head []byte) int64 {
	if len(head) <= frameHead {
		return 0
	}
	n := int64(binary.LittleEndian.Uint32(head))
	if n == 0 || n > MaxPayload {
		return 0
	}
	return frameHead + n
}
