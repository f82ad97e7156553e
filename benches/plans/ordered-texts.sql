select o_custkey, string_agg(o_clerk, ', ' order by o_orderdate, o_orderkey) as clerks
from orders group by o_custkey
