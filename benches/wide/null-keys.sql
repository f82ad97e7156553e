select count(*), count(o_orderkey), sum(o_totalprice), sum(l_extendedprice)
from (select case when l_partkey % 10 >= 3 then l_orderkey end k, l_extendedprice from lineitem) items
left join orders on k = o_orderkey
