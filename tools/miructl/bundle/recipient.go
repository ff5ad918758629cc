package bundle

// Backup returns the continuous backup of the directory's plan, or nil if it has none. The error is
// fs.ErrNotExist if there is no plan.
func (d Dir) Backup() (*Backup, error) {
	s, err := d.load()
	return s.Backup, err
}

// InstalledRecipient returns the public key of the backup as this machine's last bundle had it,
// whatever backup.env says. It is empty if that is unknown, as it is to all users but root.
func InstalledRecipient() string {
	r, _ := new(Target).readRecord(recordFile)
	return r.Recipient
}
