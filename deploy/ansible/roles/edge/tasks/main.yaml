- name: Create the token of Prometheus
  edge_node: {step: token}
  when: edge_prometheus is truthy
  run_once: true

- name: Validate the package and the configuration
  edge_node: {step: plan}
  register: edge_plan

- name: Require every node to be reachable and valid
  ansible.builtin.assert:
    that: ansible_play_hosts | length == ansible_play_hosts_all | length
    fail_msg: >-
      Nothing was changed, because {{ ansible_play_hosts_all | difference(ansible_play_hosts) | join(', ') }}
      failed above. Correct the error, or leave a node out with --limit '!NAME'.
    quiet: true
  run_once: true

- name: Roll out
  ansible.builtin.include_tasks: rollout.yaml
  vars:
    edge_plans: "{{ ansible_play_hosts | map('extract', hostvars, 'edge_plan') | list }}"
  when: not ansible_check_mode and edge_plans | selectattr('changes') | list | length > 0

- name: Write the configuration of Prometheus
  edge_node: {step: prometheus}
  when: edge_prometheus is truthy
  run_once: true
