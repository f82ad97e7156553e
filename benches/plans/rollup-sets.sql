select n_name, c_mktsegment, o_orderpriority, grouping(n_name) as is_all, max(o_totalprice) as dearest
from orders join customer on o_custkey = c_custkey join nation on c_nationkey = n_nationkey
group by grouping sets ((n_name, c_mktsegment), (n_name, o_orderpriority), (o_orderpriority), ())
