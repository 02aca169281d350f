package node

// purge_forward.go passes the purges that reach the old process of a restart to the new one, because many
// CMS plugins never repeat a refused PURGE. Later releases may only add fields to the messages.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"edgecdn/admin"
	"edgecdn/cache/purged"
	"edgecdn/purge"
)

type forwardedPurge struct {
	Kind    purge.Kind        `json:"kind"`
	Targets []forwardedTarget `json:"targets"`
	Soft    bool              `json:"soft"`
	Actor   string            `json:"actor"`
	Reason  string            `json:"reason"`
	Key     string            `json:"key"`
}

type forwardedTarget struct {
	Kind   purged.Kind `json:"kind"` // as in the purge log
	Scheme string      `json:"scheme"`
	Host   string      `json:"host"`
	Name   []byte      `json:"name"` // it need not be UTF-8
}

type forwardedResult struct {
	Receipt   purge.Receipt `json:"receipt,omitzero"`
	Error     string        `json:"error,omitempty"`
	KeyReused bool          `json:"key_reused,omitempty"`
}

// forwardingPurges purges in this process until the handover, and then in the newest one.
type forwardingPurges struct {
	admin.Purges
	restarts *restartState
}

func (p forwardingPurges) Purge(ctx context.Context, r purge.Request) (purge.Receipt, error) {
	if !p.restarts.handedOver.Load() {
		// The handover may close the log meanwhile.
		if receipt, err := p.Purges.Purge(ctx, r); !errors.Is(err, purge.ErrClosed) || !p.restarts.handedOver.Load() {
			return receipt, err
		}
	}
	request := forwardedPurge{Kind: r.Kind, Soft: r.Soft, Actor: r.Actor, Reason: r.Reason, Key: r.Key}
	for _, t := range r.Targets {
		request.Targets = append(request.Targets, forwardedTarget{t.Kind, t.Scheme, t.Host, []byte(t.Name)})
	}
	var result forwardedResult
	switch err := p.restarts.mailbox.Call(request, &result); {
	case err != nil:
		return purge.Receipt{}, fmt.Errorf("%w: no result from the new process: %w", admin.ErrRestarted, err)
	case result.KeyReused:
		return purge.Receipt{}, purge.ErrKeyReused
	case result.Error != "":
		return purge.Receipt{}, fmt.Errorf("%w: %s", admin.ErrRestarted, result.Error)
	}
	return result.Receipt, nil
}

// answerForwardedPurge performs a purge that an old process has authorized, or passes it on after a further restart.
func (n *node) answerForwardedPurge(ctx context.Context, call *os.File) {
	defer call.Close()
	var f forwardedPurge
	if json.NewDecoder(call).Decode(&f) != nil || n.state.outOfServiceReason.Load() != nil {
		return
	}
	request := purge.Request{Kind: f.Kind, Soft: f.Soft, Actor: f.Actor, Reason: f.Reason, Key: f.Key}
	for _, t := range f.Targets {
		request.Targets = append(request.Targets, purge.Target{Kind: t.Kind, Scheme: t.Scheme, Host: t.Host, Name: string(t.Name)})
	}
	receipt, err := forwardingPurges{n.replicator, &n.restarts}.Purge(ctx, request)
	result := forwardedResult{Receipt: receipt}
	if err != nil {
		result = forwardedResult{Error: err.Error(), KeyReused: errors.Is(err, purge.ErrKeyReused)}
	}
	_ = json.NewEncoder(call).Encode(result) // the old process may have exited
}
