//! Brokers on machines of their own: network namespaces on a private bridge. See `machines.sh`.

use crate::security::site::Site;

/// Runs a script in new namespaces, which end with it, together with all its processes.
fn on_machines(script: &str) {
    let site = Site::new();
    site.write("script", &format!("{}\n{script}", include_str!("machines.sh")));
    let user = if rustix::process::geteuid().is_root() { "" } else { "--map-root-user" };
    let namespaces = "--net --mount --pid --kill-child --mount-proc";
    site.run(&format!("timeout -s KILL 240 unshare {user} {namespaces} bash script"));
}

#[test]
fn a_cluster_forms_although_every_dns_lookup_waits_for_a_silent_name_server() {
    on_machines(
        "silence_dns
         for it in 1:a 2:b; do
             serve ${it#*:} synod serve --node-id ${it%:*} --cluster 1@a:9192,2@b:9192
         done
         ready a b",
    );
}

#[test]
fn brokers_wait_for_dns_names_that_are_late_or_stale() {
    on_machines(
        r#"start() {
             serve $1 synod serve --node-id $2 --cluster 1@a:9192,2@b:9192 --peer-listen $3:9192
         }
         names 10.0.0.2=b
         start a 1 a
         says a 'cannot resolve a'
         names 10.0.0.3=a 10.0.0.2=b
         says a '10.0.0.3 is not an address of this machine'
         names 10.0.0.1=a 10.0.0.1=b
         says a 'leads back to this broker.*DNS name may be stale'
         names 10.0.0.1=a 10.0.0.2=b
         start b 2 b
         ready a b

         # Broker 2 moves to machine c, and its name leads to broker 1 meanwhile.
         stop b; cp -a b/synod-data c/
         names 10.0.0.1=a 10.0.0.1=b
         stop a; start a 1 a
         says a 'leads back to this broker.*DNS name may be stale'
         start c 2 0.0.0.0
         says c 'cannot verify it'
         names 10.0.0.1=a 10.0.0.3=b
         ready a c"#,
    );
}
