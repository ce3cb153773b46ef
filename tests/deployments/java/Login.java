import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** Creates a node that only its creator may use, and prints the node's ACL. Java properties say how to log in. */
public class Login {
    public static void main(String[] arguments) throws Exception {
        try (ZooKeeper client = new ZooKeeper(arguments[0], 30_000, event -> {})) {
            String path = client.create("/own-", null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT_SEQUENTIAL);
            client.getACL(path, null).forEach(entry -> System.out.println(entry.getId().getScheme() + ":" + entry.getId().getId()));
        }
    }
}
