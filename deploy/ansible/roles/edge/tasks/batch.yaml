# A node that fails stays in the play, so that it can be restored.
- name: Change and check {{ edge_nodes | join(', ') }}
  edge_node: {step: apply}
  when: inventory_hostname in edge_nodes and not edge_failed
  register: edge_result
  ignore_errors: true
  ignore_unreachable: true

- name: Collect the failures
  ansible.builtin.set_fact:
    edge_failed: "{{ edge_failed or edge_nodes | difference(edge_results | map(attribute='passed', default='')) }}"
  vars:
    edge_results: "{{ edge_nodes | map('extract', hostvars, 'edge_result') }}"
  run_once: true
