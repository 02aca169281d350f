# Installs, changes or upgrades the nodes of the group "edge": docs/guides/ansible.md.
- name: Deploy edge
  hosts: edge
  become: true
  gather_facts: false
  roles: [edge]
