package netdriver

// Or returns d, with the settings that it leaves empty taken from fallback.
func (d DNS) Or(fallback DNS) DNS {
	if len(d.Servers) == 0 {
		d.Servers = fallback.Servers
	}
	if len(d.Search) == 0 {
		d.Search = fallback.Search
	}
	if len(d.Options) == 0 {
		d.Options = fallback.Options
	}
	return d
}
