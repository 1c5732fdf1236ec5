package traffic

// IsSuspect reports whether a high share of the sample's requests has failed. No route is failing without such a sample.
func (s Sample) IsSuspect() bool {
	return share{failures: s.failures(), requests: int64(s.Requests)}.isHigh()
}
