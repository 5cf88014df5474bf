package form

// Shorten returns the beginning of a long text, for an error that quotes its input. A value can have
// megabytes, behind which the reader would not find the reason.
func Shorten(text string) string {
	const longest = 80 // characters
	n := 0
	for i := range text {
		if n == longest {
			return text[:i] + "…"
		}
		n++
	}
	return text
}
