package policy

import "edgecdn/request/message"

// IsPage is message.IsPage for p's header. It allocates nothing, unless the origin has repeated a header.
func (p *Response) IsPage() bool {
	deciding := make([]message.Field, 0, 2)
	for f := range p.fields.all() {
		if message.DecidesIfPage(f.Name) {
			deciding = append(deciding, f)
		}
	}
	return message.IsPage(deciding)
}
