package rdb

// lzfMaxRatio is the most that LZF can expand: a back reference of 3 bytes produces up to 264 bytes.
const lzfMaxRatio = 88

// decompress reads an LZF-compressed string. LZF data is a series of blocks, and each block starts with a control
// byte. If the top three bits of this byte are zero, literal bytes follow. Otherwise the block repeats bytes from the
// earlier output.
func (r *reader) decompress() []byte {
	compressed, size := r.length(), r.length()
	in := r.readerOf(r.bytes(compressed))
	if r.file != nil {
		r.expandedBytesLeft = MaxFileString // a File keeps no earlier string
	}
	if !r.require(size <= compressed*lzfMaxRatio) || !r.spend(&r.expandedBytesLeft, size) || !r.hold(int(size)) {
		return nil
	}
	out := make([]byte, 0, size)
	for in.more() && r.require(uint64(len(out)) <= size) {
		out, _ = in.expandBlock(out)
	}
	if !r.require(uint64(len(out)) == size) {
		return nil
	}
	return out
}

// expandBlock appends the bytes of one block, and returns how many bytes of input it has used.
func (r *reader) expandBlock(out []byte) (_ []byte, used uint64) {
	control := r.byte()
	n, low, used := int(control>>5), control&0x1f, uint64(2)
	if n == 0 {
		return append(out, r.bytes(low+1)...), used + low
	}
	if n == 7 {
		n, used = n+int(r.byte()), 3
	}
	from := len(out) - int(low<<8|r.byte()) - 1
	if !r.require(from >= 0) {
		return out, used
	}
	// The source may overlap the bytes being appended, and then doubles with each copy.
	for end := len(out) + n + 2; len(out) < end; {
		out = append(out, out[from:min(len(out), from+end-len(out))]...)
	}
	return out, used
}
