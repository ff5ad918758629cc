// Package spelling compares what a user has typed with the names that a program knows. It has no state.
package spelling

// Distance returns the number of typing mistakes between two words. A mistake is a byte that is missing, added or
// wrong, or two neighbours that have changed places.
func Distance(a, b string) int {
	// The rows hold the distances between each prefix of b and the three latest prefixes of a.
	older, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, last, row = last, row, older
		row[0] = i + 1
		for j := range len(b) {
			replaced := last[j]
			if a[i] != b[j] {
				replaced++
			}
			row[j+1] = min(replaced, row[j]+1, last[j+1]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
