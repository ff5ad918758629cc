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
	for in.more() {
		control, space := in.byte(), size-uint64(len(out))
		n, low := control>>5, control&0x1f
		if n == 0 {
			r.require(low+1 <= space)
			out = append(out, in.bytes(low+1)...)
			continue
		}
		if n == 7 {
			n += in.byte()
		}
		n += 2
		distance := int(low<<8|in.byte()) + 1
		if !r.require(n <= space && distance <= len(out)) {
			return nil
		}
		for range n { // Copy byte by byte, because the source range may overlap the bytes being appended.
			out = append(out, out[len(out)-distance])
		}
	}
	r.require(uint64(len(out)) == size)
	return out
}
