package traffic

// IsSuspect reports whether a high share of the sample's requests has failed. No route is failing without such a sample.
func (s Sample) IsSuspect() bool {
	return share{failures: s.failures(), requests: int64(s.Requests)}.isHigh()
}

// FailsNow reports whether a high share of the last few seconds' requests has failed. The caller decides how long that may last.
func FailsNow(samples []Sample) bool {
	const intervals = 2 // the newest may only just have begun

	var latest share
	for _, s := range samples {
		if s.Age < intervals {
			latest = latest.plus(s)
		}
	}
	return latest.isHigh()
}
