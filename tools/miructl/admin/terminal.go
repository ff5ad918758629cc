package admin

// Terminal is how a long command talks to its user while it runs. Package cli implements it on standard input and
// standard error. The command's result does not go here: it is returned, so that cli can print it in any format.
type Terminal interface {
	// Notef prints a line about what the command is doing.
	Notef(format string, args ...any)
	// Warnf prints a warning.
	Warnf(format string, args ...any)
	// Confirm asks the user to approve an irreversible action by typing the given words. It fails if the user does
	// not.
	Confirm(words string) error

	// ShowBytes shows a progress bar until the returned function is called. Another goroutine calls the callback
	// periodically to get the progress. A total of -1 means that the total is unknown.
	ShowBytes(total int64, done func() int64) (finish func())
	// ShowKeys is like ShowBytes, but counts keys. The label of the bar may be empty.
	ShowKeys(label string, total int64, done func() int64) (finish func())
	// BeginStep prints the name of a step, and then shows a bar that counts keys and elements.
	BeginStep(step string, total int64, done func() int64) (finish func())
}
