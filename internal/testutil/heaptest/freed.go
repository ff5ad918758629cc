package heaptest

// FreedBy returns by how many bytes a function shrinks the live heap.
func FreedBy(free func()) int64 {
	before, _ := live()
	free()
	_, after := live()
	return before - after
}
