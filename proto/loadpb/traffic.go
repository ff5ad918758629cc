package loadpb

// RequestUnits returns the work of the traffic, in request units per second.
func (t *Traffic) RequestUnits() float64 {
	return t.GetReadsPerSecond() + t.GetWritesPerSecond() + t.GetExtraUnitsPerSecond()
}

// RequestUnits returns the user's work on the key, in request units per second.
func (u *KeyUser) RequestUnits() float64 {
	return u.GetRequestsPerSecond() + u.GetExtraUnitsPerSecond()
}
